package backup

import "context"

// Whole is the former name of Verify.
//
// Deprecated: Use Verify.
func (b *Bucket) Whole(ctx context.Context, s Snapshot) error { return b.Verify(ctx, s) }

// Whole is the former name of Verify.
//
// Deprecated: Use Verify.
func (d Dir) Whole(ctx context.Context, s Snapshot) error { return d.Verify(ctx, s) }

// Open is the former name of Create.
//
// Deprecated: Use Create.
func (d Dir) Open() error { return d.Create() }
