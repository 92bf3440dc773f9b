package link

import (
	"encoding/binary"
	"errors"
	"math"
	"time"

	"limpet/internal/protocol"
)

// errMalformed means that a message cannot be read.
var errMalformed = errors.New("a malformed message between a node and the witness")

// Position is the place of an entry in raft's log.
type Position struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
}

// After reports whether a log that ends at p is newer than one that ends at o (Raft paper, 5.4.1).
func (p Position) After(o Position) bool {
	return p.Term > o.Term || p.Term == o.Term && p.Index > o.Index
}

// Op is the kind of a request. The numbers are on the wire: add new ones at the end.
type Op uint64

// The kinds of requests. Each comment names the fields of Request that are used.
const (
	Ping       Op = iota + 1 // OK unless the witness follows another board; it returns Data, which tests the line
	Describe                 // the same; the response has an Outline
	Inform                   // Data is an Info
	PreVote                  // raft's pre-vote: Term, and At, the end of the candidate's log
	Vote                     // raft's vote, with the same fields
	ForcedVote               // the same, but granted even if the witness has contact with a leader
	Heartbeat                // Term, and At, the newest committed entry, or zero; it returns Data, too
	SetBase                  // raft's InstallSnapshot without data: Term, At
	Piece                    // Data is the part of a batch that begins at Offset, and has Total bytes in all; Term
	Campaign                 // the witness becomes a candidate in a term above Term; the response has an Outline
	Read                     // the response has batches from At.Index on, if the witness is still in Term
	AskDamage                // the response has a damage.Report as JSON; only for a witness that has said Damaged
	TestBoards               // after WantsTest. Without Data, the test begins; then Data has TestResults
	Turn                     // without Data, the response has a TurnWish; then Data may have a TurnResult
)

// Request is a message of a board. On the wire, the numbers are uvarints in this order. Data is the rest.
type Request struct {
	Op            Op
	Term          uint64
	At            Position
	Commit        uint64 // with Piece: the leader's commit index
	Offset, Total uint64
	Data          []byte
}

func (r *Request) numbers() []*uint64 {
	return []*uint64{(*uint64)(&r.Op), &r.Term, &r.At.Index, &r.At.Term, &r.Commit, &r.Offset, &r.Total}
}

// Hint is the Data of a request that has no other.
type Hint byte

// The hints.
const (
	Bypassed  Hint = 1 << iota // with Heartbeat and SetBase: the boards may commit without the witness
	Restarted                  // with votes: the candidate has seen no leader since its start
	TestsDisk                  // with Ping: the witness writes and syncs before it answers
)

// With returns the request with h as its only hint, if that applies.
func (r Request) With(h Hint, applies bool) Request {
	if applies {
		r.Data = []byte{byte(h)}
	}
	return r
}

// Has reports whether the request has a hint.
func (r Request) Has(h Hint) bool { return len(r.Data) > 0 && Hint(r.Data[0])&h != 0 }

// Flags are the yes-or-no parts of a response.
type Flags uint64

// The flags.
const (
	OK         Flags = 1 << iota // the vote is granted, or the request is carried out
	Failed                       // the witness could not handle the request; Data is the reason
	Overflowed                   // the witness has dropped entries that a board may still need
	Damaged                      // its disk has changed or lost data; an older witness never says so
	DelaysVote                   // it waits for another board before it votes for this one
	Volatile                     // its folder is or may be in memory, or is mounted without syncs
	DiskTested                   // it has followed the hint TestsDisk
	WantsTest                    // it asks the board for a test write; see TestBoards
	WantsTurn                    // it asks the leader for the turn to stop; see Turn
)

// TestResults has "stored" or "missing" for each board, by its ID in hex. It is sent as JSON.
type TestResults map[string]string

// AllUpgraded is a further key of TestResults, which is there if no board runs v0.11.0. A witness of that release can
// take no turn, and passes on only these results. So its upgrade waits for this key.
const AllUpgraded = "all_upgraded"

// MaxTurn is the longest time for which a voter can take the turn to stop.
const MaxTurn = 30 * time.Minute

// TurnWish says whether the witness wants or has the cluster's turn to stop. It is sent as JSON.
type TurnWish struct {
	Limit   time.Duration `json:"limit,omitempty"` // it wants the turn for so long
	HasTurn bool          `json:"has_turn,omitempty"`
}

// TurnResult is the result of an attempt to take that turn. It is sent as JSON.
type TurnResult struct {
	Holder string `json:"holder,omitempty"` // the name of another voter that has the turn; empty if the witness has it
}

// Response is the answer of the witness. It is encoded like a Request.
type Response struct {
	Flags       Flags
	Term        uint64
	LogBytes    uint64
	MaxLogBytes uint64 // its bound, or less if its disk has less room
	// Last is the end of the witness's log. After Read, it is the last valid entry of the batches in Data: a newer
	// leader may have replaced the rest.
	Last Position
	Data []byte
}

// Is reports whether a flag is set.
func (r Response) Is(f Flags) bool { return r.Flags&f != 0 }

func (r *Response) numbers() []*uint64 {
	return []*uint64{(*uint64)(&r.Flags), &r.Term, &r.LogBytes, &r.MaxLogBytes, &r.Last.Index, &r.Last.Term}
}

func appendNumbers(b []byte, numbers []*uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, *n)
	}
	return b
}

// readNumbers is the inverse of appendNumbers. It refuses numbers whose sum could overflow.
func readNumbers(b []byte, numbers []*uint64) (rest []byte, err error) {
	for _, n := range numbers {
		value, size := binary.Uvarint(b)
		if size <= 0 || value > math.MaxInt64 {
			return nil, errMalformed
		}
		*n, b = value, b[size:]
	}
	return b, nil
}

// Hello is what each side says first, as JSON.
type Hello struct {
	// The two ends of a protocol.Range. Greet and Serve set them.
	OldestProtocol int `json:"protocol"`
	NewestProtocol int `json:"newest_protocol,omitempty"`

	ID       uint64 `json:"id"`
	Instance uint64 `json:"instance"` // another number after each start
	Cluster  uint64 `json:"cluster"`  // 0: none yet
	Name     string `json:"name"`
	Version  string `json:"version"`

	ElectionMs int64 `json:"election_ms,omitempty"` // of a board: its election timeout
	CanTest    bool  `json:"can_test,omitempty"`    // of a board: it follows WantsTest; v0.11.0 reads it

	Port int `json:"port,omitempty"` // of a witness: where it listens; 0: nowhere
}

// Member returns what the greeting says about the program.
func (h Hello) Member() protocol.Member {
	speaks := protocol.Range{h.OldestProtocol, h.NewestProtocol}
	return protocol.Member{Name: h.Name, Version: h.Version, Protocol: speaks}
}

// Outline describes the log of a witness without its content, as JSON. The first run is the base: it has one
// entry, the last one that the witness has dropped or never got. The others follow without gaps.
type Outline []Run

// Run is a sequence of entries with the same term.
type Run struct {
	First  uint64 `json:"first"`
	Last   uint64 `json:"last"`
	Term   uint64 `json:"term"`
	Config bool   `json:"config,omitempty"` // the first entry changes raft's configuration, and no other one does
}

// End returns the position of the last entry.
func (o Outline) End() Position { return Position{o[len(o)-1].Last, o[len(o)-1].Term} }

// Info is what a board tells the witness about the cluster, as JSON. The witness cannot read that from the log.
type Info struct {
	Applied   uint64  `json:"applied"` // index of the log up to which the board knows the cluster
	Boards    []Board `json:"boards,omitempty"`
	Voter     bool    `json:"voter,omitempty"`
	Removed   bool    `json:"removed,omitempty"`
	Waiting   string  `json:"waiting,omitempty"`   // why the witness has no vote yet
	Refused   string  `json:"refused,omitempty"`   // why the board closes the link; no other field is set then
	Recovered uint64  `json:"recovered,omitempty"` // the cluster from which that of the board was recovered
	// Credentials replace those of the witness, since the cluster has a new token.
	Credentials []byte `json:"credentials,omitempty"`
}

// Board is a member that has the data.
type Board struct {
	ID        uint64   `json:"id"`
	Name      string   `json:"name"`
	Addresses []string `json:"addresses"` // of its peer port, host:port
}
