package witness

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"limpet/internal/damage"
	"limpet/internal/disks"
	"limpet/internal/fileutil"
	"limpet/internal/point"
	"limpet/internal/safefile"
	"limpet/internal/site"
	"limpet/internal/socket"
	"limpet/internal/wait"
	"limpet/raftfsm/witness/link"
)

// ErrRemoved means that the witness was removed from its cluster. This is final.
var ErrRemoved = errors.New("this witness was removed from its cluster; to join again as a new one, start it with an empty data directory")

const (
	// DefaultMaxLogBytes is the default of Config.MaxLogBytes, and MinLogBytes its least value.
	DefaultMaxLogBytes = 64 << 20
	MinLogBytes        = 1 << 20
	// recoveredTimeout is how long the witness must have been without a leader before it follows a cluster that
	// was recovered from its own. If there is a leader, the recovery was a mistake.
	recoveredTimeout = 10 * time.Second
)

// Config has the settings of a witness.
type Config struct {
	Dir           string
	Invite        *Invite // may be nil after the first start
	Name, Version string
	MaxLogBytes   int64
	Listener      net.Listener // for boards; nil: none. Close closes it.
	Logger        *slog.Logger
	// Machine, if set, makes the connections instead of the kernel. It is for tests in simulated time.
	Machine dialer
	// ScrubEvery, if set, is the time between two scrubs, which then make no pauses. It is for tests.
	ScrubEvery time.Duration
}

// Witness is a running witness. All methods may be called concurrently.
type Witness struct {
	cfg      Config
	lock     *os.File
	voter    *voter
	contacts *contactFile
	links    *links
	damage   *damage.History
	instance uint64
	volatile bool // see link.Volatile

	removed    chan struct{}
	setRemoved func()

	mu      sync.Mutex // guards the fields below
	refusal string     // why a board has closed its link; empty if one has accepted a link since
	info    link.Info  // the newest one

	testWrite chan struct{} // see startTestWrite; nil if none runs

	boardTest atomic.Pointer[boardTest] // nil if nobody waits for one
	turn      turnState
}

// Open starts a witness. It connects to the boards in the background.
func Open(cfg Config) (_ *Witness, err error) {
	w := &Witness{cfg: cfg, instance: rand.Uint64(), removed: make(chan struct{})}
	w.setRemoved = sync.OnceFunc(func() { close(w.removed) })
	if w.lock, err = lockDir(cfg.Dir, cfg.Invite != nil); err != nil {
		return nil, err
	}
	w.damage = damage.OpenHistory(cfg.Dir, cfg.Logger)
	_ = w.damage.DropIfDamaged(filepath.Join(cfg.Dir, damage.FileName)) // the scrub tries again
	if w.contacts, err = openContacts(cfg.Dir, cfg.Invite, w.damage); err == nil {
		s := newStore(cfg.Dir, cfg.MaxLogBytes)
		s.damage = w.damage
		w.voter, err = openVoter(s, cfg.Logger)
	}
	if err == nil && w.voter.summary.Load().Removed {
		err = ErrRemoved
	}
	if err != nil {
		return nil, errors.Join(err, w.lock.Close())
	}
	if cfg.Machine == nil {
		disk := disks.Of(cfg.Dir)
		w.volatile = disk.Memory != "" || disk.MayBeMemory || disk.NoFlush != ""
	}
	w.links = newLinks(w.contacts, w.hello, w.serve, cfg.Logger)
	w.links.dialer = cmp.Or[dialer](cfg.Machine, &net.Dialer{Control: socket.LimitSegments})
	w.links.start(cfg.Listener)
	scrub := &damage.Scrub{History: w.damage, Parts: w.scrubParts, Every: cfg.ScrubEvery}
	// Owner: links; ends with Close.
	w.links.wg.Go(func() { scrub.Run(w.links.ctx) })
	return w, nil
}

// lockDir locks the data directory until the result is closed.
func lockDir(dir string, mayCreate bool) (*os.File, error) {
	if _, err := os.Stat(filepath.Join(dir, "limpet.json")); err == nil {
		return nil, fmt.Errorf("%s is the data directory of a member: give the witness its own directory", dir)
	}
	if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) {
		if !mayCreate {
			return nil, errNoInvite
		}
		if err := safefile.MakeDirs(dir, 0o700); err != nil {
			return nil, fmt.Errorf("the data directory %s does not exist, and cannot be created (%w): "+
				"mount its disk, or create it for this user", dir, safefile.WithoutPath(err))
		}
	}
	f, err := point.OpenFile(filepath.Join(dir, "lock"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("the data directory %s cannot be used: %w", dir, safefile.WithoutPath(err))
	}
	if err := fileutil.TryLock(f); err != nil {
		return nil, errors.Join(fmt.Errorf("%s cannot be locked (%w): stop the limpet that uses it", dir, err),
			f.Close())
	}
	return f, nil
}

// Close stops the witness. It may be called twice.
func (w *Witness) Close() {
	w.links.close()
	w.voter.close()
	_ = w.lock.Close() // nothing was written to it
}

// Removed returns a channel that is closed when the witness was removed from its cluster.
func (w *Witness) Removed() <-chan struct{} { return w.removed }

// Alive returns nil once the witness can handle a request, which it cannot while its disk hangs.
func (w *Witness) Alive(ctx context.Context) error {
	free := make(chan struct{})
	// Owner: the voter; ends when its current request does.
	go func() {
		w.voter.mu.Lock()
		defer w.voter.mu.Unlock()
		close(free)
	}()
	if !wait.For(ctx.Done(), free) {
		return errors.New("a write to the disk hangs")
	}
	return nil
}

func (w *Witness) hello() link.Hello {
	own := w.voter.summary.Load()
	hello := link.Hello{ID: own.ID, Instance: w.instance, Cluster: own.Cluster, Name: w.cfg.Name, Version: w.cfg.Version}
	if w.cfg.Listener != nil {
		if addr, ok := w.cfg.Listener.Addr().(*net.TCPAddr); ok {
			hello.Port = addr.Port
		}
	}
	return hello
}

// serve answers a board until the link breaks.
func (w *Witness) serve(s *link.Session) error {
	hello := w.hello()
	from := &caller{s.Board, hello.ID}
	var begun *boardTest   // by this board
	var asked *turnRequest // by this board
	return s.Serve(hello, func(req link.Request) link.Response {
		if req.Op == link.Inform {
			if err := w.inform(from, req.Data); err != nil {
				return link.Response{Flags: link.Failed, Data: []byte(err.Error())}
			}
		}
		if req.Op == link.TestBoards {
			if len(req.Data) == 0 {
				begun = w.boardTest.Load()
			} else {
				w.endBoardTest(begun, req.Data)
			}
			req = link.Request{Op: link.Ping}
		}
		asksWish := req.Op == link.Turn && len(req.Data) == 0
		if req.Op == link.Turn {
			if !asksWish {
				w.turn.finish(asked, req.Data)
			}
			req = link.Request{Op: link.Ping}
		}

		resp := w.answer(from, req)
		if wanted := w.boardTest.Load(); wanted != nil && wanted != begun {
			resp.Flags |= link.WantsTest
		}
		wish, request := w.turn.wish()
		if request != nil {
			resp.Flags |= link.WantsTurn
		}
		if asksWish && !resp.Is(link.Failed) {
			asked = request
			resp.Data, _ = json.Marshal(wish) // a number and a bool cannot fail
		}
		return resp
	})
}

// answer returns the voter's response, with what the boards must know about damage.
func (w *Witness) answer(from *caller, req link.Request) link.Response {
	asksDamage := req.Op == link.AskDamage
	if asksDamage {
		req.Op = link.Ping // a board takes the witness's state from every response
	}
	resp, report := w.voter.handle(from, req), w.damage.Summary().Report()
	if report != nil {
		resp.Flags |= link.Damaged
	}
	if w.volatile {
		resp.Flags |= link.Volatile
	}
	if asksDamage && !resp.Is(link.Failed) {
		resp.Data, _ = json.Marshal(report) // its time was read from JSON, or from the clock
	}
	return resp
}

// inform acts on what a board says about the cluster.
func (w *Witness) inform(from *caller, data []byte) error {
	var info link.Info
	if err := json.Unmarshal(data, &info); err != nil {
		return err
	}
	switch own := w.voter.summary.Load(); {
	case from.witness != own.ID:
		return nil
	case info.Refused != "":
		w.noteRefusal(from.Name + " refuses it: " + info.Refused)
		return nil
	case w.mayDropLog(own, from, info):
		return w.startAnew()
	case own.Cluster != 0 && own.Cluster != from.Cluster:
		return nil
	case info.Removed:
		defer w.setRemoved()
		return w.voter.change(func(s *state) { s.Removed, s.Segments = true, nil })
	}
	newest := w.takeInfo(info)
	return w.contacts.change(func(c *contacts) {
		if newest && len(info.Boards) > 0 {
			c.Boards = info.Boards
		}
		if len(info.Credentials) > 0 {
			c.Credentials = info.Credentials
		}
	})
}

// mayDropLog reports whether the witness has lost its leader, and the cluster of a board replaces its own or the
// operator says so.
func (w *Witness) mayDropLog(own *summary, from *caller, info link.Info) bool {
	if own.Cluster == 0 || info.Voter || time.Since(own.leaderSeen) <= recoveredTimeout {
		return false
	}
	if own.Cluster != from.Cluster && info.Recovered == own.Cluster {
		return true
	}
	_, err := os.Stat(site.WitnessRejoinFile(w.cfg.Dir, own.ID))
	return err == nil
}

func (w *Witness) noteRefusal(text string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.refusal == "" {
		w.cfg.Logger.Warn("the witness is not accepted", "reason", text)
	}
	w.refusal = text
}

// takeInfo keeps info for the status, and reports whether it is the newest one.
func (w *Witness) takeInfo(info link.Info) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.refusal = ""
	switch {
	case info.Applied < w.info.Applied:
		return false
	case info.Voter && !w.info.Voter:
		w.cfg.Logger.Info("the witness is a member of the cluster, and has its vote")
	case info.Waiting != "" && info.Waiting != w.info.Waiting:
		w.cfg.Logger.Info("waiting: " + info.Waiting)
	}
	w.info = info
	return true
}

// startAnew makes this a new witness with an empty log.
func (w *Witness) startAnew() error {
	next := newState(w.cfg.Dir)
	next.FormerID = w.voter.summary.Load().ID
	if err := w.voter.change(func(s *state) { *s = next }); err != nil {
		return err
	}
	_ = os.Remove(site.WitnessRejoinFile(w.cfg.Dir, next.FormerID)) // if it stays, it has no effect
	w.cfg.Logger.Warn("the cluster was recovered as a new one: the witness joins it with an empty log")
	w.mu.Lock()
	w.info = link.Info{}
	w.mu.Unlock()
	w.links.closeAll() // they were greeted with the old ID
	return nil
}
