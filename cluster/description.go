package cluster

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"google.golang.org/protobuf/types/known/wrapperspb"

	"limpet/peer"
	"limpet/raftfsm"
	"limpet/txn"
)

// Description tells other members about a member and its cluster.
type Description struct {
	peer.Hello
	Forming   bool          `json:"forming"`
	Expect    int           `json:"expect"`
	Index     uint64        `json:"index"` // last index of its log
	Term      uint64        `json:"term"`
	LastTerm  uint64        `json:"last_term"` // term of the log's last entry
	Leader    uint64        `json:"leader"`
	Recovered uint64        `json:"recovered"`
	Members   []*txn.Member `json:"members"`
	Stage     Stage         `json:"stage,omitempty"`
	Applied   uint64        `json:"applied"`
	Tokens    []string      `json:"tokens,omitempty"` // fingerprints of the tokens that it trusts, the one in use first
	// Leaves: the member is the only one of its cluster, has no data, and will give up this cluster
	// to join another one.
	Leaves bool `json:"leaves,omitempty"`
	// InitialToken is the --initial-cluster-token of the member's cluster, or of the one that it is
	// to form; empty if unknown.
	InitialToken string `json:"initial_token,omitempty"`
	SyncMicro    int64  `json:"sync_us"`              // 99th percentile of the time that a write of its log takes
	DiskError    string `json:"disk_error,omitempty"` // why it cannot write its data; empty if it can
	StalledMs    int64  `json:"stalled_ms,omitempty"` // as in MemberReport

	Hold time.Duration `json:"hold_ns,omitempty"` // see Config.Hold

	Backup        *BackupReport `json:"backup,omitempty"`
	Damage        *DamageReport `json:"damage,omitempty"`
	HasLostWrites bool          `json:"has_lost_writes,omitempty"` // see Config.HasLostWrites

	witness *WitnessReport // set if the member is a witness
}

// Settled reports whether the member is in a cluster that may have committed something. The first
// entry of a log does not count, as it only names the members.
func (d *Description) Settled() bool { return d.Cluster != 0 && (!d.Forming || d.Index > 1) }

// Description returns what this member says about itself.
func (l *localMember) Description() *Description {
	d := &Description{Hello: l.Hello(), Expect: l.cfg.Expect, Index: l.cfg.LastLogIndex, Hold: l.cfg.Hold}
	d.Damage = l.cfg.Damage.Summary().Report()
	d.HasLostWrites = l.cfg.HasLostWrites != nil && l.cfg.HasLostWrites()
	l.mu.Lock()
	d.Forming, d.Stage, d.InitialToken = l.id.Forming, l.stage, l.id.InitialToken
	if l.id.Cluster == 0 {
		d.InitialToken = l.cfg.InitialToken
	}
	l.mu.Unlock()
	if l.cfg.Tokens != nil {
		d.Tokens = l.cfg.Tokens.Fingerprints()
	}
	if n := l.node.Load(); n != nil {
		st, ms := n.Status(), n.Membership()
		d.Index, d.Term, d.Leader = st.LastIndex, st.Term, st.Leader
		d.Recovered, d.Members = ms.Recovered, ms.Members
		d.LastTerm = n.LastTerm()
		d.Applied, d.SyncMicro, d.Leaves = st.Applied, st.Sync.Microseconds(), l.leavesCluster()
		if st.Syncing >= raftfsm.StalledSync {
			d.StalledMs = st.Syncing.Milliseconds()
		}
		if l.cfg.Backup != nil {
			d.Backup = l.cfg.Backup()
		}
		if l.cfg.DiskErr != nil {
			if err := l.cfg.DiskErr(); err != nil {
				d.DiskError = strings.ReplaceAll(strings.TrimPrefix(err.Error(), "raftfsm: "), "\n", "; ")
			}
		}
	}
	return d
}

// descriptions has the results of describeAddresses.
type descriptions struct {
	settled  []*Description
	empty    []*Description
	failures []addressFailure
}

// addressFailure is an address at which no member answered, and the reason in words.
type addressFailure struct{ addr, reason string }

// describeAddresses asks all addresses at the same time for the descriptions of the members there.
// This member itself is left out, and each other one is in the result once.
func (c *peerClient) describeAddresses(ctx context.Context, addrs []string) descriptions {
	selfID := c.self.Identity().Member
	type result struct {
		d   *Description
		err error
	}
	results := make([]result, len(addrs))
	var wg sync.WaitGroup
	for i, addr := range addrs {
		// Owner: this call; ends with the answer or its deadline.
		wg.Go(func() {
			qctx, cancel := context.WithTimeout(ctx, askTimeout)
			defer cancel()
			d, err := c.describeAddress(qctx, addr)
			if err != nil {
				c.self.log.Debug("a member could not be asked", "address", addr, "error", err)
			}
			results[i] = result{d, err}
		})
	}
	wg.Wait()
	var seen descriptions
	known := map[uint64]bool{selfID: true}
	for i, r := range results {
		switch {
		case r.err != nil:
			seen.failures = append(seen.failures, addressFailure{addrs[i], failureReason(r.err)})
		case known[r.d.ID]:
		case r.d.Settled():
			seen.settled = append(seen.settled, r.d)
		default:
			seen.empty = append(seen.empty, r.d)
		}
		if r.d != nil {
			known[r.d.ID] = true
		}
	}
	return seen
}

// describeAddress asks the member at addr for its description.
func (c *peerClient) describeAddress(ctx context.Context, addr string) (*Description, error) {
	out, err := c.askRaw(ctx, addr, "Describe", struct{}{})
	if err != nil {
		return nil, err
	}
	return readDescription(out)
}

// describeMember asks the member with this ID for its description.
func (c *peerClient) describeMember(ctx context.Context, id uint64) (*Description, error) {
	out := new(wrapperspb.BytesValue)
	if err := c.port.Invoke(ctx, id, askPath+"Describe", wrapperspb.Bytes(nil), out); err != nil {
		return nil, err
	}
	return readDescription(out.Value)
}

// describeMembers asks all members for their descriptions at the same time. Members that do not
// answer within reportTimeout are not in the result.
func (c *peerClient) describeMembers(ctx context.Context, ms *raftfsm.Membership) map[uint64]*Description {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	selfID := c.self.Identity().Member
	results := make(chan *Description, len(ms.Members))
	for _, m := range ms.Members {
		// Owner: this call; ends with ctx.
		go func() {
			if m.ID == selfID {
				results <- c.self.Description()
				return
			}
			if m.Witness {
				results <- c.witnesses.describe(ctx, m.ID)
				return
			}
			d, _ := c.describeMember(ctx, m.ID)
			results <- d
		}()
	}
	answers := make(map[uint64]*Description)
	for range ms.Members {
		if d := <-results; d != nil {
			answers[d.ID] = d
		}
	}
	return answers
}

// readDescription returns either a valid description or an error. No element of Members is nil.
func readDescription(data []byte) (*Description, error) {
	d := new(Description)
	if err := json.Unmarshal(data, d); err != nil {
		return nil, fmt.Errorf("a description that cannot be read: %w", err)
	}
	if slices.Contains(d.Members, nil) {
		return nil, errors.New("a description with a member that is none")
	}
	return d, nil
}

// failureReason returns in words why no member answered at an address. Errors that may alternate
// have the same text, since each change is logged.
func failureReason(err error) string {
	var (
		host x509.HostnameError
		dns  *net.DNSError
	)
	switch {
	case errors.Is(err, peer.ErrOtherToken):
		return "it has another token, or only one of the two has one"
	case errors.As(err, &host):
		return "its certificate names another host: " + strings.TrimPrefix(host.Error(), "x509: ")
	case errors.Is(err, peer.ErrCertificate):
		return "it and this member do not accept each other's certificates: the log says why"
	case errors.Is(err, peer.ErrSilent):
		return "it closes the connection without an answer: it is stopping, or only one of the two has a token"
	case errors.As(err, &dns) && dns.IsNotFound:
		return "there is no such host"
	case errors.As(err, &dns):
		return "the name could not be looked up"
	case errors.Is(err, syscall.ECONNREFUSED):
		return "nothing listens there"
	}
	return "no answer"
}

// maxFailures bounds the addresses that failureText names.
const maxFailures = 4

// failureText returns the addresses at which no member answered, and the reasons. It is added to
// messages about missing members.
func (d *descriptions) failureText() string {
	var b strings.Builder
	for i, s := range d.failures {
		if i == maxFailures {
			b.WriteString("; and so on")
			break
		}
		b.WriteString("; " + s.addr + ": " + s.reason)
	}
	return b.String()
}

// failureAt returns why no member answered at addr; empty if one did.
func (d *descriptions) failureAt(addr string) string {
	for _, s := range d.failures {
		if s.addr == addr {
			return " (" + addr + ": " + s.reason + ")"
		}
	}
	return ""
}
