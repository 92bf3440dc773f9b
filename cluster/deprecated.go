package cluster

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"limpet/peer"
	"limpet/raftfsm"
	"limpet/txn"
)

// Lead is the former name of Method.
//
// Deprecated: Use Method.
func Lead[Req any, PReq interface {
	*Req
	proto.Message
}, Resp proto.Message](name string, fn func(context.Context, PReq) (Resp, error)) grpc.MethodDesc {
	return Method(name, fn)
}

// Use is the former name of SetPort.
//
// Deprecated: Use SetPort.
func (l *Local) Use(p *peer.Port) { l.SetPort(p) }

// Attach is the former name of SetNode.
//
// Deprecated: Use SetNode.
func (l *Local) Attach(n *raftfsm.Node) { l.SetNode(n) }

// Reported is the former name of WaitReported.
//
// Deprecated: Use WaitReported.
func (l *Local) Reported(ctx context.Context) error { return l.WaitReported(ctx) }

// Doing is the former name of WaitingFor.
//
// Deprecated: Use WaitingFor.
func (l *Local) Doing() string { return l.WaitingFor() }

// Refused is the former name of HandleRefusal.
//
// Deprecated: Use HandleRefusal.
func (l *Local) Refused(r *peer.Refusal) { l.HandleRefusal(r) }

// Meet is the former name of CheckRestore.
//
// Deprecated: Use CheckRestore.
func (l *Local) Meet(h peer.Hello) *peer.Refusal { return l.CheckRestore(h) }

// Where is the former name of Addresses.
//
// Deprecated: Use Addresses.
func (l *Local) Where(id uint64) []string { return l.Addresses(id) }

// Hear is the former name of LeaderContact.
//
// Deprecated: Use LeaderContact.
func (l *Local) Hear(ctx context.Context, member, leader, term uint64) (raftfsm.LeaderContact, error) {
	return l.LeaderContact(ctx, member, leader, term)
}

// AskAny is the former name of FindMember.
//
// Deprecated: Use FindMember.
func (l *Local) AskAny(ctx context.Context, m *txn.Member) *Description {
	return l.FindMember(ctx, m)
}
