// Package report answers: what is the state of a cluster, and which findings follow from it?
//
// Reporter gathers the facts, and pure rules derive the findings from them. The calls to other members are in package
// cluster, behind the interfaces Process and Peers.
package report

import (
	"slices"
	"time"

	"limpet/cluster/kubeservers"
	"limpet/internal/events"
	"limpet/internal/finding"
	"limpet/internal/protocol"
	"limpet/internal/site"
	"limpet/raftfsm/keymemory"
	"limpet/raftfsm/txn"
)

// Some values of MemberReport.Role.
const (
	RoleNotStarted     = "not started" // an operator has added it, and it has never started
	RoleWitness        = "witness"
	RoleJoiningWitness = "joining witness" // it has no vote yet
)

// Report is the state of a cluster, for people. limpet status gets it as JSON.
type Report struct {
	Member       string           `json:"member"` // the member that made the report
	Name         string           `json:"name"`
	Cluster      string           `json:"cluster,omitempty"`
	ClusterName  string           `json:"cluster_name,omitempty"` // as that member has it
	Leader       string           `json:"leader,omitempty"`
	Waiting      string           `json:"waiting,omitempty"`        // what that member waits for before it is in a cluster, or has a leader
	CanFormEarly bool             `json:"can_form_early,omitempty"` // FormEarly would form the cluster without those missing
	Members      []MemberReport   `json:"members,omitempty"`
	Notices      []finding.Notice `json:"notices,omitempty"`
	// WaitingCauses has the causes that Waiting names in words.
	WaitingCauses []Cause `json:"waiting_causes,omitempty"`
	// Rotation is nil if the token is not being replaced.
	Rotation *RotationReport `json:"rotation,omitempty"`
	Others   []string        `json:"others,omitempty"` // processes of no or another cluster that gossip sees
	// OtherClusters has the clusters with the same token and name, as last seen by the member that made the report.
	OtherClusters []site.Cluster `json:"other_clusters,omitempty"`
	// isDeclaredRehearsal means that the operator wants neither a backup nor k3s. AddSite sets it.
	isDeclaredRehearsal bool
	// Plain has the names of the members without TLS, if others have it.
	Plain []string `json:"without_tls,omitempty"`
	// Backup has the settings that members without --backup use; nil if the cluster remembers none.
	Backup *txn.Backup `json:"backup,omitempty"`
	// Damage is that of the member that made the report. It is also set while Members is empty.
	Damage *DamageReport `json:"damage,omitempty"`
	// KeyMemory compares the keys with the memory of the smallest member; nil until the member has opened its log.
	KeyMemory *keymemory.Usage `json:"key_memory,omitempty"`
	// K3s is nil without k3s servers, and until the member has had a leader for 15 to 20 s.
	K3s *kubeservers.Count `json:"k3s,omitempty"`
	// IsCountingK3s means that k3s uses the store, and that K3s is nil only for lack of that time.
	IsCountingK3s bool `json:"is_counting_k3s,omitempty"`

	Revision int64         `json:"revision,omitempty"` // the newest one of the member that made the report
	Alarms   []AlarmReport `json:"alarms,omitempty"`
	// TestWrite is "stored" if a test write was committed for this report, and "missing" if that has failed.
	TestWrite WriteResult `json:"test_write,omitempty"`
	// Spare is how many more voters may fail before writes stop.
	Spare int `json:"spare_voters"`
	// Findings has what follows from all other fields, the worst first.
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
	// AutoPromote is set for a learner that has joined by itself, and gets a vote when it has caught up.
	AutoPromote bool `json:"auto_promote,omitempty"`
	// RoundTripMicro is the usual time in which it answers a heartbeat of the leader.
	RoundTripMicro int64 `json:"round_trip_us,omitempty"`
	// Tokens has the fingerprints of the tokens that it trusts, the one in use first.
	Tokens  []string       `json:"tokens,omitempty"`
	Backup  *BackupReport  `json:"backup,omitempty"`  // nil without a backup
	Witness *WitnessReport `json:"witness,omitempty"` // only for a witness that answers
	Damage  *DamageReport  `json:"damage,omitempty"`  // nil if its disk has changed nothing
	Health  *Health        `json:"health,omitempty"`  // nil for a witness, or without an answer

	Protocol protocol.Range `json:"protocol,omitzero"` // zero without an answer, or if the leader runs v0.11.0

	Transfer *TransferReport `json:"transfer,omitempty"` // nil unless it needs the leader's whole database

	// TestWrite is "stored" or "missing" after a committed test write.
	TestWrite WriteResult `json:"test_write,omitempty"`
	// Unreached names a working voter that this one cannot call. TestWrite is "missing" then.
	Unreached string `json:"unreached,omitempty"`

	HasLostWrites bool `json:"has_lost_writes,omitempty"` // see cluster.Local.SetHasLostWrites
	// DroppedWritesAt is when another member found that this one had started without entries that it had confirmed.
	DroppedWritesAt time.Time `json:"dropped_writes_at,omitzero"`

	// ExplainAbsence sets these for a member that does not answer. They are not sent.
	whyAway string // a sentence, with a space before it
	isAlive bool
}

// TransferReport is the state of the leader's database on its way to a member.
type TransferReport struct {
	Sent       int64  `json:"sent_bytes"`
	Bytes      int64  `json:"bytes"`                     // 0 between two attempts
	Error      string `json:"error,omitempty"`           // why the last attempt has failed
	IsOwnError bool   `json:"error_on_leader,omitempty"` // else the member or the connection had the error
	PauseMs    int64  `json:"pause_ms,omitempty"`        // until the next attempt
}

// BackupReport has the state of the continuous backup on one member. backup.State explains the fields.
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
	Line         string `json:"line,omitempty"`
	HeadObject   string `json:"head_object,omitempty"`
	BaseObject   string `json:"base_object,omitempty"`

	OldestMs          int64 `json:"oldest_ms,omitempty"`
	OldestHasOtherKey bool  `json:"oldest_has_other_key,omitempty"`
	OldestIsPlain     bool  `json:"oldest_is_plain,omitempty"` // that part is not encrypted, but new changes are

	LostAtMs int64 `json:"lost_at_ms,omitempty"` // when the member found that all restore points were gone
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
		if !done && m.Role != RoleNotStarted {
			out = append(out, m.Name)
		}
	}
	return out
}

// WitnessReport has the state of a witness's log.
type WitnessReport struct {
	LogBytes    int64 `json:"log_bytes"`
	MaxLogBytes int64 `json:"max_log_bytes"`
	Overflowed  bool  `json:"overflowed"`         // it has dropped entries that a board lacks
	IsVolatile  bool  `json:"volatile,omitempty"` // see link.Volatile
}

// IsWitness reports whether the member is a witness, which has no data.
func (m *MemberReport) IsWitness() bool { return m.Role == RoleWitness || m.Role == RoleJoiningWitness }

func (m *MemberReport) votes() bool {
	return m.Role == "leader" || m.Role == "voter" || m.Role == RoleWitness
}
