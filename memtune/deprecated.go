// Package memtune is the former place of package server/memtune.
//
// Deprecated: Use limpet/server/memtune.
package memtune

import (
	"context"

	"limpet/server/memtune"
)

// Run is the former name of memtune.Run.
//
// Deprecated: Use memtune.Run.
func Run(ctx context.Context) { memtune.Run(ctx) }

// Settle is the former name of memtune.ReleaseMemory.
//
// Deprecated: Use memtune.ReleaseMemory.
func Settle() error { return memtune.ReleaseMemory() }
