package peer

import "context"

// Look is the former name of Identify.
//
// Deprecated: Use Identify.
const Look = Identify

// Stream is the former name of StreamLayer.
//
// Deprecated: Use StreamLayer.
type Stream = StreamLayer

// Figures is the former name of MemberStats.
//
// Deprecated: Use MemberStats.
type Figures = MemberStats

// From is the former name of FromContext.
//
// Deprecated: Use FromContext.
func From(ctx context.Context) (Hello, bool) { return FromContext(ctx) }

// Stream is the former name of StreamLayer.
//
// Deprecated: Use StreamLayer.
func (p *Port) Stream() *StreamLayer { return p.StreamLayer() }

// Who is the former name of Greet.
//
// Deprecated: Use Greet.
func (p *Port) Who(ctx context.Context, addr string) (*Answer, error) { return p.Greet(ctx, addr) }

// Look is the former name of Identify.
//
// Deprecated: Use Identify.
func (p *Port) Look(ctx context.Context, addr string) (*Answer, error) {
	return p.Identify(ctx, addr)
}

// Figures is the former name of MemberStats.
//
// Deprecated: Use MemberStats.
func (p *Port) Figures(id uint64) *MemberStats { return p.MemberStats(id) }

// Moved is the former name of CloseConnections.
//
// Deprecated: Use CloseConnections.
func (p *Port) Moved(id uint64) { p.CloseConnections(id) }
