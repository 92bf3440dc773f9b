package backup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"limpet/backup/encryption"
	"limpet/backup/place"
	"limpet/internal/wait"
	"limpet/sqlstore"
)

// JournalBytes is the size of the journal that the store of a Shipper needs.
const JournalBytes = 4 << 20

const (
	// stopTimeout limits the last segment of a member that stops.
	stopTimeout = 2 * time.Second
	// A request may be without progress for writeTimeout. An upload gets a second more for each slowestLine bytes,
	// since the bytes in the buffers of the kernel show no progress.
	writeTimeout = 15 * time.Second
	slowestLine  = 8 << 10
	// maxRetryPause bounds the pause after failures, which grows with each one.
	maxRetryPause = 20 * time.Second
	// smallObject is the size up to which an upload costs about as much as an empty one.
	smallObject = 1 << 10
)

// Config has the settings of a Shipper, and its connections to the member.
type Config struct {
	Place      place.Objects
	Key        encryption.PublicKey
	Interval   time.Duration // a change is shipped within this time
	Generation time.Duration // after this time, a change begins the next generation
	Retention  int           // number of generations to keep
	WantsFiles bool          // StoreFiles should be called regularly

	FullPlace   string // the place as all members spell it; may be empty
	FromCluster bool   // the member has no such settings of its own, and uses those of its cluster
	IsNew       bool   // the member has started without data
	OnList      func() // is called after each list of the place, which may be another disk now; may be nil
	// OnDataDisk reports whether the place is on the disk of the member's data; may be nil.
	OnDataDisk func() bool
	// NeedsKey reports whether the cluster encrypts what it ships to this place, and not with Key; may be nil.
	NeedsKey func() bool

	Name    string  // of the cluster; may be empty
	Lineage Lineage // at the start
	// SaveLineage is called after each change of Shipper.Lineage, maybe concurrently; may be nil.
	SaveLineage func() error

	Store   *sqlstore.Store // has a journal
	Member  uint64
	Cluster func() uint64
	Leading func() bool
	Alone   func() bool // reports whether the cluster has no other member
	// CatchUp returns nil when the store has all that the cluster had committed at the call.
	CatchUp func(context.Context) error
	// Others returns the states of the other members that answer and have a backup, by their IDs.
	Others func(context.Context) map[uint64]State

	// Settings returns the current settings of the member; nil: none are shipped. It is called at each Interval.
	Settings func() Settings

	Now    func() time.Time // nil: the machine's clock
	Logger *slog.Logger
}

// State has the progress and the errors of the backup on one member.
type State struct {
	Place        string
	IntervalMs   int64
	GenerationMs int64
	Shipping     bool   // it ships, and its last attempt has succeeded
	Leading      bool   // it leads the cluster
	Isolated     bool   // it cannot catch up with a leader
	Error        string // why its last attempt has failed
	Warning      string // what else an operator should mend
	SendsBase    bool
	Revision     int64 // newest revision that can be restored; 0: none is known
	LagRevisions int64
	LagMs        int64 // age of the oldest change that cannot be restored, at most since the member's start
	// These count since its start.
	Objects, Bytes, Failures int64

	FullPlace   string // as in Config
	FromCluster bool   // as in Config
	CheckedAtMs int64  // when the newest state was last read back and found whole, Unix ms; 0: never
	OnDataDisk  bool   // as in Config
	Line        string // as in Lineage
	// HeadObject and BaseObject name two objects that a restore of Revision needs. Both may be empty.
	HeadObject, BaseObject string

	OldestMs          int64 // how far back the backup reaches, Unix ms; 0: unknown. Only a member that ships updates it
	OldestHasOtherKey bool  // that part has another key than new objects, or none
	OldestIsPlain     bool  // that part is not encrypted, but new objects are

	LostAtMs int64 // when the member found that all restore points were gone, Unix ms; 0: they are not
}

// hasPlaceOf reports whether two members ship to the same place.
func (s State) hasPlaceOf(other State) bool {
	return s.Place == other.Place || s.FullPlace != "" && s.FullPlace == other.FullPlace
}

// Shipper ships the history of a cluster while it is this member's turn.
type Shipper struct {
	cfg     Config
	journal *sqlstore.Journal
	chosen  chan struct{} // of capacity 1; it has become this member's turn
	files   storedFiles
	process uint64 // see label
	// startRev is the revision with which a sole member has started. It is 0 once its cluster may have shipped more.
	startRev atomic.Int64
	// refusedAt is when the last upload has failed; nil if it, or a probe after it, has succeeded.
	refusedAt atomic.Pointer[time.Time]
	// keepsChecked means that a generation beyond the retention waits until a newer base has passed its check.
	keepsChecked atomic.Bool

	settingsDue       chan struct{} // of capacity 1
	settingsForgotten atomic.Bool   // the place may have lost the settings

	mu       sync.Mutex // guards the fields below
	state    State
	lineage  Lineage
	active   bool // it is this member's turn
	stale    bool // another member may have shipped since the place was listed
	failedAt time.Time
	filesAt  time.Time // of the start, or the last success of StoreFiles
	// All updates before safe can be restored. So can all that this member had at safeAt.
	safe   sqlstore.Cursor
	safeAt time.Time
	// shippedByOthers is the highest revision that the other members that ship have reported; 0: none. Members for
	// which hasWorsePlace is true do not count.
	shippedByOthers int64
	warnings        [warningKinds]string

	headOfOthers string    // the HeadObject of another member that ships; empty if there is none
	errorEndedAt time.Time // when recheckPlace has last ended an error
	// probeMisled means that this member failed again soon after errorEndedAt, while another one shipped. Further
	// probes would only make it try to take over again and again.
	probeMisled bool

	knownBase string // the last BaseObject of this member, or of another one that ships; empty after a loss
	loss      loss

	baseStoredAt time.Time // when storeLoss has last changed the lineage

	settingsWarning string // why the settings are not shipped
}

// NewShipper returns a shipper. It does not check cfg.
func NewShipper(cfg Config) *Shipper {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	s := &Shipper{
		cfg: cfg, journal: cfg.Store.Journal(), chosen: make(chan struct{}, 1), settingsDue: make(chan struct{}, 1),
		state: State{
			Place: cfg.Place.String(), FullPlace: cfg.FullPlace, FromCluster: cfg.FromCluster, Isolated: true,
			IntervalMs: cfg.Interval.Milliseconds(), GenerationMs: cfg.Generation.Milliseconds(),
		},
		safeAt: time.Now(), filesAt: time.Now(),
		lineage: cfg.Lineage, process: rand.Uint64(),
	}
	s.loadLoss()
	return s
}

// State returns the current state. It does not wait for the place.
func (s *Shipper) State() State {
	_, changed := s.journal.End()
	leading := s.cfg.Leading()
	s.mu.Lock()
	defer s.mu.Unlock()
	st := s.state
	st.Leading, st.LagRevisions = leading, max(changed.Rev-st.Revision, 0)
	st.OnDataDisk = s.cfg.OnDataDisk != nil && s.cfg.OnDataDisk()
	st.Warning, st.Line = joinWarnings(s.warnings), s.lineage.Line
	st.LostAtMs = s.lostAtMsLocked()
	if !s.safe.Reaches(changed) {
		st.LagMs = max(time.Since(s.safeAt).Milliseconds(), 1)
	}
	if st.Warning == "" && st.Error == "" {
		st.Warning = s.settingsWarning
	}
	if s.cfg.WantsFiles && time.Since(s.filesAt) > filesDue {
		st.Warning = "the --backup-include files are not backed up yet: to see why, " +
			"run limpet backup send-files as root"
	}
	return st
}

func (s *Shipper) hasWrongKey() bool { return s.cfg.NeedsKey != nil && s.cfg.NeedsKey() }

// checkKey returns an error if the member would ship in clear what its cluster encrypts.
func (s *Shipper) checkKey() error {
	if s.cfg.Key.Tag() != 0 || !s.hasWrongKey() {
		return nil
	}
	return fmt.Errorf("the backup in %s is encrypted, but this member has no --backup-public-key: set that flag, "+
		"or choose another destination; to continue without encryption, see limpet backup end --help", s.cfg.Place)
}

// locked calls change while it holds mu.
func (s *Shipper) locked(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

// Run ships until ctx ends, and then once more.
func (s *Shipper) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	// Owner: this call; ends with ctx.
	wg.Go(func() { s.chooseUntilDone(ctx) })
	// Owner: this call; ends with ctx.
	wg.Go(func() { s.shipSettingsUntilDone(ctx) })
	w := newLineWriter(s)
	defer w.stop()
	// A segment is begun one tick before the interval ends, to leave time for the upload.
	tick := min(s.cfg.Interval/10, time.Second)
	ticker := time.Tick(tick)
	for pause := tick; ctx.Err() == nil; {
		maxAge := time.Duration(0)
		select {
		case <-ctx.Done():
			continue
		case <-ticker:
			maxAge = s.cfg.Interval - tick*3/2
		case <-s.journal.Grown():
		case <-s.chosen:
		}
		if err := s.attempt(ctx, w, maxAge); err != nil {
			pause = s.pause(ctx, pause)
		} else {
			pause = tick
		}
	}
	stopping, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	if s.State().Shipping {
		if err := w.last(stopping); err != nil {
			s.cfg.Logger.Warn("the newest changes are not in the backup yet; another member will upload them, "+
				"or this member after its next start", "error", err)
		}
	}
}

// pause waits after a failure, and returns how long to wait after the next one.
func (s *Shipper) pause(ctx context.Context, d time.Duration) time.Duration {
	wait.Sleep(ctx.Done(), d)
	return min(2*d, 3*s.cfg.Interval, maxRetryPause)
}

// slowRetry is the longest pause of the work beside the segments. Together with maxRetryPause, it is below a minute.
func (s *Shipper) slowRetry() time.Duration { return min(4*s.cfg.Interval, 35*time.Second) }

// attempt ships what is due, if it is this member's turn.
func (s *Shipper) attempt(ctx context.Context, w *lineWriter, maxAge time.Duration) error {
	defer func() { _ = s.storeLoss() }() // after an error, a restart forgets the loss

	var active, stale bool
	s.locked(func() { active, stale, s.stale = s.active, s.stale, false })
	if !active {
		w.stop()
		w.recheckPlace(ctx)
		return nil
	}
	w.mustList = w.mustList || stale
	err := w.step(ctx, maxAge)
	switch {
	case ctx.Err() != nil:
	case errors.Is(err, errNotCaughtUp):
		s.locked(func() { s.state.Shipping = false })
	case err != nil:
		s.noteFailure(err)
	default:
		s.noteSuccess()
	}
	return err
}

func (s *Shipper) noteFailure(err error) {
	var before string
	s.locked(func() {
		before, s.state.Error = s.state.Error, err.Error()
		s.state.Shipping, s.failedAt = false, time.Now()
		s.state.Failures++
		s.probeMisled = s.headOfOthers != "" && time.Since(s.errorEndedAt) < forgetFailure
	})
	if before == "" {
		s.cfg.Logger.Error("the backup cannot be written; clients are not affected; trying again", "error", err)
	}
}

func (s *Shipper) noteSuccess() {
	var begins bool
	s.locked(func() { begins, s.state.Shipping, s.state.Error = s.active && !s.state.Shipping, s.active, "" })
	if begins {
		s.wakeSettings()
		s.cfg.Logger.Info("this member uploads the "+
			"backup", "place", s.cfg.Place.String(), "encrypted", s.cfg.Key.Tag() != 0)
	}
}

func transferTimeout(bytes int64) time.Duration {
	return writeTimeout + time.Duration(bytes/slowestLine)*time.Second
}

// writeError means that the place has not taken an object or a folder.
type writeError struct{ error }

func (e writeError) Unwrap() error { return e.error }

// maxProbingTime is how long only probes follow a failed upload. A store may refuse them and take other objects, as
// it does if the key may not overwrite.
const maxProbingTime = 10 * time.Minute

// tryPlace writes one byte into the folder of a line, if the last upload has failed. Some stores refuse empty objects.
func (s *Shipper) tryPlace(ctx context.Context, lineFolder string) error {
	refusedAt := s.refusedAt.Load()
	if refusedAt == nil || time.Since(*refusedAt) > maxProbingTime {
		return nil
	}
	return s.writeProbe(ctx, lineFolder)
}

func (s *Shipper) writeProbe(ctx context.Context, lineFolder string) error {
	return s.writeObject(ctx, lineFolder+"/probe", []byte{0})
}

// upload stores an object, and notes whether that has failed.
func (s *Shipper) upload(ctx context.Context, name string, content []byte) error {
	if len(content) > smallObject {
		lineFolder, _, _ := strings.Cut(name, "/")
		if err := s.tryPlace(ctx, lineFolder); err != nil {
			return err
		}
	}
	err := s.writeObject(ctx, name, content)
	if err != nil {
		s.refusedAt.Store(new(time.Now()))
	}
	return err
}

func (s *Shipper) writeObject(ctx context.Context, name string, content []byte) error {
	ctx, cancel := wait.WhileProgress(ctx, transferTimeout(int64(len(content))))
	defer cancel()
	if err := s.cfg.Place.Write(ctx, name, content); err != nil {
		return writeError{err}
	}
	s.refusedAt.Store(nil)
	return nil
}

// write stores an object, and counts it.
func (s *Shipper) write(ctx context.Context, name string, content []byte) error {
	if err := s.upload(ctx, name, content); err != nil {
		return err
	}
	s.locked(func() { s.state.Objects, s.state.Bytes = s.state.Objects+1, s.state.Bytes+int64(len(content)) })
	return nil
}

func (s *Shipper) makeFolder(ctx context.Context, folder string) error {
	ctx, cancel := wait.WhileProgress(ctx, writeTimeout)
	defer cancel()
	if err := s.cfg.Place.MakeFolder(ctx, folder); err != nil {
		return writeError{err}
	}
	return nil
}

// warningKind is a source of State.Warning. Each has at most one warning at a time.
type warningKind int

const (
	warnOtherCluster warningKind = iota
	warnLook
	warnLabel
	warnCheck
	warnHistory
	warnPruning
	warnPlace
	warningKinds // their number
)

// warn replaces the warning of a kind; an empty text removes it. It logs a warning if that kind had none.
func (s *Shipper) warn(kind warningKind, text string) {
	var before string
	s.locked(func() { before, s.warnings[kind] = s.warnings[kind], text })
	if text != "" && before == "" {
		s.cfg.Logger.Warn(text)
	}
}

// joinWarnings returns the texts that are not empty as one.
func joinWarnings(texts [warningKinds]string) string {
	return strings.Join(slices.DeleteFunc(texts[:], func(text string) bool { return text == "" }), ". Also, ")
}
