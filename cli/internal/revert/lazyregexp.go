package revert

import (
	"regexp"
	"sync"
)

// lazyRegexp compiles a pattern at its first use. A server is the same program, and needs none of these.
func lazyRegexp(pattern string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })
}
