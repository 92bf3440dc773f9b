package migrate

import "context"

// Look is the former name of Inspect.
//
// Deprecated: Use Inspect.
func Look(ctx context.Context, src Source, progress Progress) (*Summary, error) {
	return Inspect(ctx, src, progress)
}
