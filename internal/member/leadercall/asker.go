package leadercall

import "context"

// Asker is a member that asks its leader for the index of a linearizable read. It travels in the context, since the
// methods on its way have released signatures.
type Asker struct {
	ID uint64 // set at the leader, by the greeting of the connection
	// Term is that of its raft at some time after the read began. It is 0 if the question is to confirm nothing.
	Term uint64
}

type askerKey struct{}

// WithAsker returns a context for AskerOf.
func WithAsker(ctx context.Context, a Asker) context.Context {
	return context.WithValue(ctx, askerKey{}, a)
}

// AskerOf returns the Asker of ctx; the zero value if it has none.
func AskerOf(ctx context.Context) Asker {
	a, _ := ctx.Value(askerKey{}).(Asker)
	return a
}
