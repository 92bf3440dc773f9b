package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"limpet/internal/finding"
	"limpet/peer"
	"limpet/raftfsm"
	"limpet/txn"
	"limpet/witness/link"
)

// The roles of a witness in a Report, with and without its vote.
const (
	roleWitness        = "witness"
	roleJoiningWitness = "joining witness"
)

// WitnessReport has the state of a witness's log.
type WitnessReport struct {
	LogBytes    int64 `json:"log_bytes"`
	MaxLogBytes int64 `json:"max_log_bytes"`
	Overflowed  bool  `json:"overflowed"` // it has dropped entries that a board lacks
}

// IsWitness reports whether the member is a witness, which has no data.
func (m *MemberReport) IsWitness() bool { return m.Role == roleWitness || m.Role == roleJoiningWitness }

// WitnessState is what a member knows about the witness without asking anybody.
type WitnessState struct {
	Expected bool // the cluster has a witness, or should have one
	Up       bool // it has a vote, answers this member, and its disk works
	Damaged  bool // it answers this member, and its disk has changed or lost data
	WitnessReport
}

func (w *witnessLinks) state() WitnessState {
	s, n := WitnessState{Expected: w.self.cfg.ExpectWitness}, w.self.node.Load()
	if n == nil {
		return s
	}
	if m := n.Membership().Witness(); m != nil {
		s.Expected = true
		if l := w.lookup(m.ID); l != nil {
			s.Up, s.WitnessReport = hasVote(n, m.ID) && w.answering(m.ID) != nil && !l.Newest().Is(link.Failed) && n.WitnessErr() == nil, l.report()
			s.Damaged = l.Newest().Is(link.Damaged)
		} else {
			s.Overflowed = w.isStillOverflowed(n)
		}
	}
	return s
}

// isStillOverflowed is for a witness that is away. Its overflow counts until the boards have a leader without it.
func (w *witnessLinks) isStillOverflowed(n *raftfsm.Node) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n.Leader() != 0 && time.Since(w.lostOverflowed) > absentAfter {
		w.lostOverflowed = time.Time{}
	}
	return !w.lostOverflowed.IsZero()
}

func (l *witnessLink) report() WitnessReport {
	resp := l.Newest()
	return WitnessReport{int64(resp.LogBytes), int64(resp.MaxLogBytes), resp.Is(link.Overflowed)}
}

// describe returns the description of a witness; nil if it does not answer. It counts as having all tokens, since
// it accepts members with either one. The token in use is that of its credentials.
func (w *witnessLinks) describe(ctx context.Context, id uint64) *Description {
	l := w.lookup(id)
	if l == nil {
		return nil
	}
	resp, err := l.Call(ctx, link.Request{Op: link.Ping})
	if err != nil && !resp.Is(link.Failed) {
		return nil
	}
	if err := w.self.node.Load().WitnessErr(); err != nil {
		resp.Data = []byte(err.Error())
	}
	token := w.tokenOf(l)
	others := slices.DeleteFunc(w.self.cfg.Tokens.Fingerprints(), func(f string) bool { return f == token })
	return &Description{
		Hello: peer.Hello{ID: id}, Index: resp.Last.Index, Tokens: append([]string{token}, others...),
		DiskError: strings.Trim(fmt.Sprintf("%.300q", resp.Data), `"`), witness: new(l.report()),
		Damage: l.askDamage(ctx),
	}
}

// askDamage returns nil if the witness has no damage, or does not say which.
func (l *witnessLink) askDamage(ctx context.Context) (report *DamageReport) {
	if !l.Newest().Is(link.Damaged) {
		return nil
	}
	resp, err := l.Call(ctx, link.Request{Op: link.AskDamage})
	if err != nil || json.Unmarshal(resp.Data, &report) != nil {
		return nil
	}
	return report
}

// addWarnings adds what an operator must know about the witness, or about a pair of boards without one.
func (w *witnessLinks) addWarnings(n *raftfsm.Node, r *Report) {
	isJoining := false
	for _, l := range w.all() {
		if !hasVote(n, l.Witness.ID) {
			text, _ := w.waitingFor(n, l)
			r.warn("witness-waits", finding.Quorum, fmt.Sprintf("witness %s waits %s", l.Witness.Name, text))
			isJoining = true
		} else if l.Newest().Is(link.DelaysVote) && r.Leader == "" && r.Waiting == "" {
			r.Waiting = "for another board, which may have newer data. Without it, the witness votes in half a minute"
		}
	}
	switch m := n.Membership().Witness(); {
	case m != nil && w.answering(m.ID) == nil:
		text := fmt.Sprintf("%s has no connection with witness %s%s", r.Name, m.Name, w.failureText())
		r.warn("witness-unreachable", finding.Quorum, text)
	case m != nil || isJoining:
	case w.self.cfg.ExpectWitness:
		text := fmt.Sprintf("the expected witness has not joined%s; see %s", w.failureText(), inviteCommand)
		r.warn("witness-missing", finding.Quorum, text)
	case len(r.Members) == 2 && !slices.ContainsFunc(r.Members, func(m MemberReport) bool { return !m.votes() }):
		r.Warnings = append(r.Warnings, pairWarning)
	}
	r.Warnings = append(r.Warnings, r.lossWarnings()...) // assessNextLoss has the findings for these
}

func (m *MemberReport) votes() bool {
	return m.Role == "leader" || m.Role == "voter" || m.Role == roleWitness
}

// lossWarnings says what the next loss would do to a cluster with a witness.
func (r *Report) lossWarnings() (out []string) {
	i := slices.IndexFunc(r.Members, func(m MemberReport) bool { return m.Role == roleWitness })
	if i < 0 || r.Leader == "" {
		return nil
	}
	var away []string
	voters, leader := 0, ""
	for _, m := range r.Members {
		if m.ID == r.Leader {
			leader = m.Name
		}
		if !m.votes() {
			continue
		}
		if voters++; !m.Answers || m.DiskError != "" {
			away = append(away, m.Name)
		}
	}
	switch {
	case voters == 2:
		return []string{leader + " holds the only complete copy of the data, and the next loss stops the cluster: add a second board"}
	case len(away) == 0 && voters%2 == 0:
		out = append(out, fmt.Sprintf("%d boards survive as many losses without a witness: limpet member remove %s", voters-1, r.Members[i].Name))
	case len(away) > 0 && voters-len(away) == voters/2+1:
		out = append(out, fmt.Sprintf("without %s, the next loss stops the cluster", strings.Join(away, " and ")))
	}
	switch log := r.Members[i].Witness; {
	case log == nil || !log.Overflowed:
	case voters == 3:
		out = append(out, fmt.Sprintf("the disk of %s holds the only complete copy of the data: the witness has dropped entries that the other board lacks", leader))
	default:
		out = append(out, "only the boards that are up to date hold a complete copy of the data: the witness has dropped entries that the others lack")
	}
	return out
}

// AskWitness asks a witness for its log, and whether it follows a leader. The outline is nil if it does not answer.
// AskWitness works before Enter and SetNode.
func (l *Local) AskWitness(ctx context.Context, m *txn.Member) (outline link.Outline, hasLeader bool) {
	conn, err := l.peers.port.DialWitness(ctx, addressOf(m.PeerURLs))
	if err != nil {
		return nil, false
	}
	defer func() { _ = conn.Close() }()
	h := l.Hello()
	c, err := link.Greet(conn, link.Hello{ID: h.ID, Cluster: h.Cluster, Name: h.Name, ElectionMs: absentAfter.Milliseconds()})
	if err != nil || c.Witness.ID != m.ID {
		return nil, false
	}
	// Owner: this call; ends with the connection.
	go func() { _ = c.Run() }()
	resp, outline, err := c.Outline(ctx, link.Request{Op: link.Describe})
	if err != nil {
		return nil, false
	}
	return outline, !resp.Is(link.OK)
}
