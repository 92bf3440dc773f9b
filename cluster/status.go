package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/wrapperspb"

	"limpet/internal/diskalarm"
	"limpet/internal/events"
	"limpet/internal/finding"
	"limpet/internal/keymemory"
	"limpet/peer"
	"limpet/raftfsm"
	"limpet/txn"
)

// reportTimeout bounds how long the members are asked for their descriptions.
const reportTimeout = time.Second

// Report is the state of a cluster, for people. limpet status gets it as JSON.
type Report struct {
	Member       string         `json:"member"` // the member that made the report
	Name         string         `json:"name"`
	Cluster      string         `json:"cluster,omitempty"`
	Leader       string         `json:"leader,omitempty"`
	Waiting      string         `json:"waiting,omitempty"`        // what that member waits for before it is in a cluster, or has a leader
	CanFormEarly bool           `json:"can_form_early,omitempty"` // FormEarly would form the cluster without those missing
	Members      []MemberReport `json:"members,omitempty"`
	Notices      []peer.Notice  `json:"notices,omitempty"`
	// Rotation is nil if the token is not being replaced.
	Rotation *RotationReport `json:"rotation,omitempty"`
	Others   []string        `json:"others,omitempty"` // processes of no or another cluster that gossip sees
	// Plain has the names of the members without TLS, if others have it.
	Plain []string `json:"without_tls,omitempty"`
	// Warnings are about the witness, about what the next loss would do, about Kubernetes without elections,
	// about addresses, and about the memory for keys.
	Warnings []string `json:"warnings,omitempty"`
	// Backup has the settings that members without --backup use; nil if the cluster remembers none.
	Backup *txn.Backup `json:"backup,omitempty"`
	// Damage is that of the member that made the report. It is also set while Members is empty.
	Damage *DamageReport `json:"damage,omitempty"`
	// KeyMemory compares the keys with the memory of the smallest member; nil until the member has opened its log.
	KeyMemory *keymemory.Usage `json:"key_memory,omitempty"`

	Revision int64         `json:"revision,omitempty"` // the newest one of the member that made the report
	Alarms   []AlarmReport `json:"alarms,omitempty"`
	// Spare is how many more voters may fail before writes stop.
	Spare int `json:"spare_voters"`
	// Findings has what follows from all other fields, the worst first. See Assess for reports of earlier releases.
	Findings finding.List `json:"findings,omitempty"`
	// Events has the last events that the member that made the report has seen, the oldest first.
	Events []events.Event `json:"events,omitempty"`
}

// MemberReport is one member in a Report.
type MemberReport struct {
	ID         string   `json:"id"`
	Name       string   `json:"name"`
	Role       string   `json:"role"` // leader, voter, joining (a voter to be, not yet in raft), learner, not started, witness, joining witness
	Version    string   `json:"version,omitempty"`
	Format     int      `json:"log_format,omitempty"` // newest format of log entries that it reads
	PeerURLs   []string `json:"peer_urls"`
	ClientURLs []string `json:"client_urls"`
	// Address is where the reporting member has last reached it. CallsIn is set instead if it cannot be called, and
	// connections that it has made are used.
	Address string `json:"address,omitempty"`
	CallsIn bool   `json:"calls_in,omitempty"`
	// Addresses has all that it has found for its peer port, without those of containers. It is empty if an operator
	// has chosen one, or if the member does not answer.
	Addresses []string `json:"addresses,omitempty"`
	// The fields below come from the member and the leader. Without a leader, the reporting member
	// asks.
	Answers   bool   `json:"answers"`
	Index     uint64 `json:"index,omitempty"`              // last index of its log
	Lag       uint64 `json:"lag"`                          // entries behind the leader or, without one, behind the longest log
	ContactMs int64  `json:"last_contact_ms,omitempty"`    // since its last answer to the leader; negative if there was none
	StuckMs   int64  `json:"not_catching_up_ms,omitempty"` // for how long Lag has not become smaller
	SyncMicro int64  `json:"log_sync_us,omitempty"`        // 99th percentile of the time that a write of its log takes
	DiskError string `json:"disk_error,omitempty"`         // why it cannot write its data; empty if it can
	StalledMs int64  `json:"stalled_ms,omitempty"`         // for how long a write of its log hangs, if it is stalled
	Replaces  string `json:"replaces,omitempty"`
	// Tokens has the fingerprints of the tokens that it trusts, the one in use first.
	Tokens  []string       `json:"tokens,omitempty"`
	Backup  *BackupReport  `json:"backup,omitempty"`  // nil without a backup
	Witness *WitnessReport `json:"witness,omitempty"` // only for a witness that answers
	Damage  *DamageReport  `json:"damage,omitempty"`  // nil if its disk has changed nothing
	Health  *Health        `json:"health,omitempty"`  // nil for a witness, an earlier release, or without an answer

	HasLostWrites bool `json:"has_lost_writes,omitempty"` // see Config.HasLostWrites
	// DroppedWritesAt is when another member found that this one had started without entries that it had confirmed.
	DroppedWritesAt time.Time `json:"dropped_writes_at,omitzero"`
}

// BackupReport has the state of the continuous backup on one member. archive.State explains the fields.
type BackupReport struct {
	Place        string `json:"place"`
	IntervalMs   int64  `json:"interval_ms"`
	GenerationMs int64  `json:"generation_ms"`
	Shipping     bool   `json:"shipping"`
	Leading      bool   `json:"leading,omitempty"`
	Isolated     bool   `json:"isolated,omitempty"`
	Error        string `json:"error,omitempty"`
	Warning      string `json:"warning,omitempty"`
	SendsBase    bool   `json:"sends_base,omitempty"`
	Revision     int64  `json:"revision"`
	LagRevisions int64  `json:"lag_revisions"`
	LagMs        int64  `json:"lag_ms"`
	Objects      int64  `json:"objects_written"`
	Bytes        int64  `json:"bytes_written"`
	Failures     int64  `json:"failures"`
	FullPlace    string `json:"full_place,omitempty"`
	FromCluster  bool   `json:"from_cluster,omitempty"`
	CheckedAtMs  int64  `json:"checked_at_ms,omitempty"`
	OnDataDisk   bool   `json:"on_data_disk,omitempty"`
}

// hasPlaceOf reports whether two members ship to the same place.
func (b *BackupReport) hasPlaceOf(other *BackupReport) bool {
	return b.Place == other.Place || b.FullPlace != "" && b.FullPlace == other.FullPlace
}

// RotationReport says that the token From is being replaced by To. Both are fingerprints.
type RotationReport struct {
	From     string `json:"from"`
	To       string `json:"to"`
	Switched bool   `json:"switched"` // all members have To, and start to use it
}

// RotationWaitsFor returns the names of the members for which the rotation waits: before the
// switch, those that do not have the new token; after it, those that do not use it.
func (r *Report) RotationWaitsFor() []string {
	if r.Rotation == nil {
		return nil
	}
	var out []string
	for _, m := range r.Members {
		done := slices.Contains(m.Tokens, r.Rotation.To)
		if r.Rotation.Switched {
			done = done && m.Tokens[0] == r.Rotation.To
		}
		if !done && m.Role != roleNotStarted {
			out = append(out, m.Name)
		}
	}
	return out
}

// roleNotStarted is the role of a member that an operator has added and that has never started.
const roleNotStarted = "not started"

// statusReporter makes reports about the cluster for people.
type statusReporter struct {
	self   *localMember
	peers  *peerClient
	gossip *gossipView
}

// report returns the state of the cluster, with its findings.
func (s *statusReporter) report(ctx context.Context) *Report {
	r := s.gatherFacts(ctx)
	self := slices.IndexFunc(r.Members, func(m MemberReport) bool { return m.ID == r.Member })
	if self < 0 || r.Members[self].Health == nil { // it has no members yet, or a leader of an earlier release
		r.assessHealth(r.Name, s.self.health())
	}
	r.assess()
	return r
}

// gatherFacts gets the members from the leader or, without one, asks them itself.
func (s *statusReporter) gatherFacts(ctx context.Context) *Report {
	h := s.self.Hello()
	r := &Report{Member: hex(h.ID), Name: h.Name, Waiting: s.self.WaitingFor(), CanFormEarly: s.self.checkFormEarly() == nil, Notices: s.peers.port.Notices(), Others: s.gossip.foreignProcesses(h)}
	r.Damage = s.self.cfg.Damage.Summary().Report()
	r.Events = s.self.cfg.Events.All()
	if h.Cluster != 0 {
		r.Cluster = hex(h.Cluster)
	}
	n := s.self.node.Load()
	if n == nil {
		return r
	}
	if leader := n.Leader(); leader != 0 {
		r.Leader = hex(leader)
	}
	r.Backup = n.Membership().Backup
	r.Plain = namesWithoutTLS(n.Membership())
	if rotation := n.Membership().Rotation; rotation.Phase == txn.RotationGathers || rotation.Phase == txn.RotationSwitched {
		r.Rotation = &RotationReport{rotation.From, rotation.To, rotation.Phase == txn.RotationSwitched}
	}
	if !n.Leading() {
		if reports, err := s.askLeader(ctx); err == nil {
			r.Members = reports
		}
	}
	if r.Members == nil {
		r.Members = s.memberReports(ctx, n)
	}
	r.Waiting = cmp.Or(r.Waiting, n.WaitingFor())
	for _, a := range diskalarm.Listed(n) {
		r.Alarms = append(r.Alarms, AlarmReport{hex(a.Member), a.Type.String()})
	}
	s.peers.witnesses.addWarnings(n, r)
	s.addRoutes(r)
	if guard := s.self.cfg.KeyGuard; guard != nil {
		r.addKeyMemory(guard().Usage())
	}
	if data := s.self.cfg.Data; data != nil {
		var warnings []string
		r.Revision, warnings = data()
		for _, text := range warnings {
			r.warn("elections-off", finding.Clients, text)
		}
	}
	return r
}

func (s *statusReporter) askLeader(ctx context.Context) (reports []MemberReport, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*reportTimeout) // twice as long, since the leader asks the members first
	defer cancel()
	out := new(wrapperspb.BytesValue)
	if err := s.peers.callLeader(ctx, "Report", wrapperspb.Bytes(nil), out); err != nil {
		return nil, err
	}
	return reports, json.Unmarshal(out.Value, &reports)
}

func hex(id uint64) string { return fmt.Sprintf("%x", id) }

func (s *statusReporter) serveReport(ctx context.Context, _ *wrapperspb.BytesValue) (*wrapperspb.BytesValue, error) {
	n := s.self.node.Load()
	if n == nil || !n.Leading() {
		return nil, toWire(raftfsm.ErrNotLeader)
	}
	return jsonReply(s.memberReports(ctx, n))
}

// memberReports asks all members for their descriptions. If this member leads, it adds what raft
// knows about them.
func (s *statusReporter) memberReports(ctx context.Context, n *raftfsm.Node) []MemberReport {
	ms, last := n.Membership(), n.Status().LastIndex
	leader := uint64(0)
	var progress []raftfsm.Progress
	answers := s.peers.askDescriptions(ctx, ms, healthRequest)
	if n.Leading() {
		leader, progress = s.self.Identity().Member, n.Progress()
	} else {
		for _, d := range answers {
			last = max(last, d.Index)
		}
	}
	var out []MemberReport
	for _, m := range ms.Members {
		r := memberReport(m, leader)
		switch votes := hasVote(n, m.ID); {
		case m.Witness && votes:
			r.Role = roleWitness
		case m.Witness:
			r.Role = roleJoiningWitness
		case r.Role == "voter" && !votes:
			r.Role = "joining"
		}
		if d := answers[m.ID]; d != nil {
			r.Answers, r.Index, r.SyncMicro, r.Tokens = true, d.Index, d.SyncMicro, d.Tokens
			r.DiskError, r.Backup, r.Witness, r.Damage = d.DiskError, d.Backup, d.witness, d.Damage
			r.HasLostWrites, r.StalledMs, r.Health = d.HasLostWrites, d.StalledMs, d.Health
			r.Addresses = parseAddresses(d.Addresses, maxTold)
			r.Lag = last - min(last, d.Index)
		}
		if i := slices.IndexFunc(progress, func(p raftfsm.Progress) bool { return p.ID == m.ID }); i >= 0 {
			p := progress[i]
			if !r.Answers {
				r.Index, r.Lag = p.Match, last-min(last, p.Match)
				p.SinceAnswer = s.peers.lastAnswers.silence(m.ID, p.SinceAnswer)
			}
			r.ContactMs, r.StuckMs = max(p.SinceAnswer.Milliseconds(), -1), p.Stuck.Milliseconds()
		}
		for _, d := range answers {
			if at := d.DroppedWrites[m.ID]; at.After(r.DroppedWritesAt) {
				r.DroppedWritesAt = at
			}
		}
		if m.Witness {
			r.Lag = 0 // it gets no entries that the boards commit alone
		}
		out = append(out, r)
	}
	return out
}

func memberReport(m *txn.Member, leader uint64) MemberReport {
	r := MemberReport{ID: hex(m.ID), Name: m.Name, Role: "voter", Version: m.Version, Format: m.Format, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs}
	switch {
	case m.ID == leader:
		r.Role = "leader"
	case !m.Started():
		r.Role = roleNotStarted
	case m.Learner:
		r.Role = "learner"
	}
	if m.Replaces != 0 {
		r.Replaces = hex(m.Replaces)
	}
	return r
}

// findMember asks for m at each address where it may be, and returns its description, or nil if it
// does not answer. It works before Enter and SetNode, too.
func (s *statusReporter) findMember(ctx context.Context, m *txn.Member) *Description {
	addrs := s.peers.addresses(m.ID)
	for _, u := range m.PeerURLs {
		addrs = union(addrs, []string{addressOf([]string{u})})
	}
	d, _ := s.peers.describe(ctx, target{m.ID, addrs})
	return d
}

// addRoutes adds how this member reaches the other boards, and warns of those that it cannot call.
func (s *statusReporter) addRoutes(r *Report) {
	const remedy = "Open or publish its peer port; " + advertiseRemedy
	for i := range r.Members {
		m := &r.Members[i]
		id, _ := strconv.ParseUint(m.ID, 16, 64)
		route, advertised := s.peers.port.Route(id), addressOf(m.PeerURLs)
		m.Address, m.CallsIn = route.Address, route.Borrowed
		switch {
		case m.ID == r.Member:
			m.Address = advertised
		case !m.Answers || m.IsWitness() || len(r.Plain) > 0:
		case m.CallsIn && len(r.Members) > 2:
			const text = "%s advertises %s, but cannot be called there, so its own connections are used. " +
				"It cannot talk to a member with the same problem. %s"
			r.warn("not-callable", finding.Members, fmt.Sprintf(text, m.Name, advertised, remedy))
		}
	}
	if problem := s.self.cfg.Network.Problem(); problem != "" {
		r.warn("no-peer-address", finding.Members, problem)
	}
}
