package cluster

import (
	"context"
	"encoding/json"
	"slices"

	"limpet/cluster/report"
	"limpet/internal/protocol"
	"limpet/raftfsm/witness/link"
)

// unreachedRequest in a call of Describe asks for the result of unreachedBoards.
const unreachedRequest = "unreached"

// unreachedBoards returns the IDs of the boards that do not answer a request as large as a test write. A commit proves
// only the connections of the leader, but the followers need each other when it is lost.
func (c *memberClient) unreachedBoards(ctx context.Context) (ids []string) {
	ms := c.self.membership()
	answers := c.askDescriptions(ctx, ms, string(make([]byte, report.TestWriteBytes)))
	for _, m := range ms.Boards() {
		if answers[m.ID] == nil {
			ids = append(ids, hex(m.ID))
		}
	}
	return ids
}

// testWrite makes the witness write, since it gets no entry that the boards commit alone.
func (w *witnessServer) testWrite(ctx context.Context) report.WriteResult {
	l := w.ofMember()
	if l == nil {
		return report.WriteMissing
	}
	req := link.Request{Op: link.Ping}.With(link.TestsDisk, true)
	req.Data = append(req.Data, make([]byte, report.TestWriteBytes)...)
	if resp, err := l.Call(ctx, req); err != nil || !resp.Is(link.DiskTested) {
		return report.WriteMissing
	}
	return report.WriteStored
}

// testBoards makes the test write that a witness wants, and tells it the results.
func (w *witnessServer) testBoards(ctx context.Context, l *witnessLink) {
	if _, err := l.Call(ctx, link.Request{Op: link.TestBoards}); err != nil {
		return
	}

	r := w.self.phase().TestWrite(ctx)
	results := r.BoardResults()
	isBehind := func(m report.MemberReport) bool { return !m.IsWitness() && m.Protocol[1] < protocol.Own[1] }
	if !slices.ContainsFunc(r.Members, isBehind) {
		results[link.AllUpgraded] = "true"
	}

	data, _ := json.Marshal(results)                                  // strings cannot fail
	_, _ = l.Call(ctx, link.Request{Op: link.TestBoards, Data: data}) // the witness has a timeout
}

// ofMember returns the link with the cluster's witness; nil if there is none, or if it does not answer.
func (w *witnessServer) ofMember() *witnessLink {
	if m := w.self.membership().Witness(); m != nil {
		return w.answering(m.ID)
	}
	return nil
}
