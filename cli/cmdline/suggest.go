package cmdline

import (
	"cmp"
	"slices"
	"strings"
)

// Hint returns what to do about a misspelt command or flag: the known name that was probably meant, after
// prefix, or where to find help.
func Hint(prefix, misspelt string, known []string, help string) string {
	near := cmp.Or(Nearest(misspelt, known), uniqueCompletion(misspelt, known))
	if near == "" {
		return "see " + help + " --help"
	}
	return "did you mean " + prefix + near + "?"
}

// uniqueCompletion returns the known name that begins with word. It returns "" if there are none or several, or
// if word has fewer than three characters.
func uniqueCompletion(word string, known []string) string {
	found := slices.DeleteFunc(slices.Clone(known), func(name string) bool { return !strings.HasPrefix(name, word) })
	if len(word) < 3 || len(found) != 1 {
		return ""
	}
	return found[0]
}

// Nearest returns the known name that is most similar to a misspelt one, or "" if none is. It allows one
// mistake in four characters, and at most three. Upper case, and _ for -, are not mistakes.
func Nearest(misspelt string, known []string) string {
	same := strings.NewReplacer("_", "-")
	word := same.Replace(strings.ToLower(misspelt))
	best, least := "", min(3, (len(word)+1)/4)+1
	for _, name := range known {
		if d := editDistance(word, same.Replace(strings.ToLower(name))); d < least {
			best, least = name, d
		}
	}
	return best
}

// editDistance returns how many characters must be inserted, removed, replaced or swapped with their neighbours
// to turn a into b.
func editDistance(a, b string) int {
	before, last, row := make([]int, len(b)+1), make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range last {
		last[j] = j
	}
	for i := 1; i <= len(a); i++ {
		row[0] = i
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			row[j] = min(last[j]+1, row[j-1]+1, last[j-1]+cost)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				row[j] = min(row[j], before[j-2]+1)
			}
		}
		before, last, row = last, row, before
	}
	return last[len(b)]
}
