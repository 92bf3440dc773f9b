package report

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"limpet/raftfsm"
	"limpet/raftfsm/txn"
)

// Process has the facts that a member knows without raft.
type Process interface {
	// OwnFacts returns a new report that has only this member.
	OwnFacts() *Report
	// Health returns nil if this member does not know its health.
	Health() *Health
	// LogEnds asks where the logs of all boards end, unless one of them has a leader.
	LogEnds(context.Context) (ends []LogEnd, hasLeader bool)
}

// Peers gets facts from the other members. Each call has a timeout of a few seconds at most.
type Peers interface {
	// AskLeader returns the leader's result of Reporter.MemberReports.
	AskLeader(context.Context) ([]MemberReport, error)
	// AskMembers returns the answers of the members, this one included, by ID.
	AskMembers(context.Context, *raftfsm.Membership) map[uint64]Answer
	// AskUnreached returns, for each member that answers, the IDs of the boards that it cannot call.
	AskUnreached(context.Context, *raftfsm.Membership) map[string][]string
	// Silence returns for how long a member has not been heard. sinceAnswer is what raft knows of that.
	Silence(id uint64, sinceAnswer time.Duration) time.Duration
	// TestWitness makes the witness write to its disk.
	TestWitness(context.Context) WriteResult
	// AddLinks adds how this member reaches the members of a report, and why some have not answered.
	AddLinks(context.Context, *Report)
}

// Answer has what a member says about itself.
type Answer struct {
	MemberReport // without the fields that come from the membership or from the leader
	// DroppedWrites has the DroppedWritesAt of other members, by ID, as this member has found it.
	DroppedWrites map[uint64]time.Time
}

// OfStartingMember returns the report of a member whose raft does not run.
func OfStartingMember(ctx context.Context, p Process) *Report { return complete(ctx, p, p.OwnFacts()) }

// complete adds the findings to r. If damage may be the reason why r has no leader, it first compares the logs.
func complete(ctx context.Context, p Process, r *Report) *Report {
	hasDamage := r.Damage != nil || slices.ContainsFunc(r.Members, func(m MemberReport) bool { return m.Damage != nil })
	if r.Leader == "" && r.Cluster != "" && hasDamage {
		if ends, hasLeader := p.LogEnds(ctx); !hasLeader {
			r.assessLogs(ends)
		}
	}
	return r.finish(p.Health)
}

// Reporter makes the reports of a member whose raft runs. All fields must be set. Its methods may be called
// concurrently.
type Reporter struct {
	Process  Process
	Peers    Peers
	Self     uint64 // the ID of this member
	Node     *raftfsm.Node
	Election time.Duration // raft's election timeout
	// AddDataFacts adds what follows from the keys to a report that has its members.
	AddDataFacts func(*Report)
}

// Report returns the state of the cluster and its members.
func (p *Reporter) Report(ctx context.Context) *Report {
	return complete(ctx, p.Process, p.gatherFacts(ctx))
}

// gatherFacts gets the members from the leader or, without one, asks them itself.
func (p *Reporter) gatherFacts(ctx context.Context) *Report {
	r, ms := p.Process.OwnFacts(), p.Node.Membership()
	if leader := p.Node.Leader(); leader != 0 {
		r.Leader = hex(leader)
	}
	r.Backup = ms.Backup
	isSwitched := ms.Rotation.Phase == txn.RotationSwitched
	if isSwitched || ms.Rotation.Phase == txn.RotationGathers {
		r.Rotation = &RotationReport{From: ms.Rotation.From, To: ms.Rotation.To, Switched: isSwitched}
	}

	if !p.Node.Leading() {
		if reports, err := p.Peers.AskLeader(ctx); err == nil {
			r.Members = reports
		}
	}
	if r.Members == nil {
		r.Members = p.MemberReports(ctx)
	}

	r.Waiting = cmp.Or(r.Waiting, p.Node.WaitingFor())
	for _, a := range p.Node.ListedAlarms() {
		r.Alarms = append(r.Alarms, AlarmReport{Member: hex(a.Member), Type: a.Type.String()})
	}
	p.Peers.AddLinks(ctx, r)
	p.AddDataFacts(r)
	return r
}

// MemberReports asks all members for their state. If this member leads, it adds what raft knows about them.
func (p *Reporter) MemberReports(ctx context.Context) []MemberReport {
	ms, last := p.Node.Membership(), p.Node.Status().LastIndex
	answers := p.Peers.AskMembers(ctx, ms)

	var leader uint64
	var progress []raftfsm.Progress
	if p.Node.Leading() {
		leader, progress = p.Self, p.Node.Progress()
	} else {
		for _, a := range answers {
			last = max(last, a.Index)
		}
	}

	var out []MemberReport
	for _, m := range ms.Members {
		r := answers[m.ID].MemberReport
		hasVote, _ := p.Node.HasVote(m.ID) // it counts before it is committed
		r.setRecord(m, leader, hasVote)
		i := slices.IndexFunc(progress, func(other raftfsm.Progress) bool { return other.ID == m.ID })
		if i >= 0 {
			p.addProgress(&r, progress[i])
		}
		hasIndex := r.Answers || i >= 0
		if hasIndex && !m.Witness { // a witness gets no entries that the boards commit alone
			r.Lag = last - min(last, r.Index)
		}
		for _, a := range answers {
			if at := a.DroppedWrites[m.ID]; at.After(r.DroppedWritesAt) {
				r.DroppedWritesAt = at
			}
		}
		out = append(out, r)
	}
	return out
}

// addProgress adds what the leader's raft knows about a member.
func (p *Reporter) addProgress(r *MemberReport, progress raftfsm.Progress) {
	silence := progress.SinceAnswer
	if r.Answers {
		r.RoundTripMicro = progress.RoundTrip.Microseconds()
	} else {
		r.Index = progress.Match
		silence = p.Peers.Silence(progress.ID, silence)
	}

	r.ContactMs, r.StuckMs = max(silence.Milliseconds(), -1), progress.Stuck.Milliseconds()
	if t := TransferReport(progress.Transfer); t != (TransferReport{}) {
		r.Transfer = &t
	}
}

// setRecord sets the fields that follow from the replicated record of the member, and from its vote in raft.
func (m *MemberReport) setRecord(record *txn.Member, leader uint64, hasVote bool) {
	m.ID, m.Name, m.Version, m.Format = hex(record.ID), record.Name, record.Version, record.Format
	m.PeerURLs, m.ClientURLs = record.PeerURLs, record.ClientURLs
	m.AutoPromote = record.Learner && record.Auto
	if record.Replaces != 0 {
		m.Replaces = hex(record.Replaces)
	}

	switch {
	case record.Witness && hasVote:
		m.Role = RoleWitness
	case record.Witness:
		m.Role = RoleJoiningWitness
	case record.ID == leader:
		m.Role = "leader"
	case !record.Started():
		m.Role = RoleNotStarted
	case record.Learner:
		m.Role = "learner"
	case !hasVote:
		m.Role = "joining"
	default:
		m.Role = "voter"
	}
}

func hex(id uint64) string { return strconv.FormatUint(id, 16) }
