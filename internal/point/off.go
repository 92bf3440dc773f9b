//go:build nopoints

package point

import "sync"

// At returns nil in this build.
func At(path, operation string) error { return nil }

// Step does nothing in this build.
func Step(path, name string) {}

// Mutex is for locks that are held at a point.
type Mutex = sync.Mutex
