package logdir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"limpet/internal/damage"
	"limpet/internal/point"
	"limpet/raftfsm/raftlog"
	"limpet/raftfsm/txn"
)

// ErrVoteLost means that the member does not know its term and its vote any more. It must not take part in its cluster
// with its ID again, since it could vote twice.
var ErrVoteLost = errors.New("raft's term and vote are lost")

// salvageAdvice ends the errors of a member that cannot repair its log.
func (c Config) salvageAdvice() string {
	return "to build a data directory from the readable data, run " + cmp.Or(c.SalvageCommand, "limpet check --salvage")
}

// trimmedText is logged when damaged entries are dropped that are not needed.
const trimmedText = "dropping the raft log up to its damage; nothing is lost, since the database has these entries"

// Open opens the log of a member whose database is open. It first repairs any damage that a start would meet.
// The caller must close Dir.Logs.
func Open(cfg Config) (*Dir, error) {
	s, err := examineForStart(cfg)
	if err != nil {
		return nil, err
	}
	for _, d := range s.Findings {
		isSameFile := func(f damage.Finding) bool { return f.File == d.File }
		if !slices.ContainsFunc(cfg.Damage.Summary().Unrepaired, isSameFile) { // else it has caused this start
			cfg.Damage.Found(d.File, d.Err)
		}
	}
	if s.VoteLost {
		return nil, fmt.Errorf("%w: %w; %s", s.worstFinding(), ErrVoteLost, cfg.salvageAdvice())
	}
	if s.Interrupted > 0 {
		cfg.Logger.Warn("dropping an incomplete record at the end of the raft log, as an interrupted write leaves it",
			"after-index", s.Last, "bytes", s.Interrupted)
	}
	if s.markDamaged {
		if err := raftlog.RemoveCommitMark(cfg.Dir); err != nil {
			return nil, err
		}
	}
	if s.NeedsRepair() || s.manifestLost {
		if err := repairLog(cfg, s); err != nil {
			return nil, err
		}
		if s, err = examineForStart(cfg); err != nil {
			return nil, err
		}
	}
	man, err := ReadManifestOrNone(cfg.Dir)
	if err != nil {
		return nil, err
	}
	logs, err := s.Open(cfg.MaxLogBytes / 4)
	if err != nil {
		return nil, err
	}
	d := &Dir{Logs: logs, cfg: cfg, unchecked: s.Skipped}
	d.current.Store(man)
	d.Index.Store(man.Index)
	return d, nil
}

func examineForStart(cfg Config) (*logState, error) {
	s, err := examineLog(context.Background(), cfg.Dir, nil)
	if err != nil {
		return nil, err
	}
	if cfg.MayHaveVoted {
		s.ExpectVote()
	}
	s.expectApplied(cfg.Store.Applied())
	if !cfg.NoSync { // else a power cut may leave the mark, and take the entry
		s.expectMarked()
	}
	return s, nil
}

// worstFinding returns the finding that an error should name. Those of segments come last.
func (s *logState) worstFinding() *raftlog.Damage { return s.Findings[len(s.Findings)-1] }

// logRepair repairs a log before raft starts. raftfsm/raftlog/DESIGN.md has the reasons.
type logRepair struct {
	*logState
	cfg     Config
	applied uint64
	conf    raftlog.Configuration // the newest one; if its Index is 0, it has only the voters of the membership
}

func repairLog(cfg Config, s *logState) (err error) {
	r := &logRepair{logState: s, cfg: cfg, applied: cfg.Store.Applied(), conf: s.Configuration()}
	if r.conf.Index == 0 { // an older program has written the log
		if r.conf.Servers, err = votersInDatabase(cfg); err != nil {
			return err
		}
	}
	if man := r.coveringManifest(); man != nil {
		return r.trim(man)
	}
	refusal := fmt.Errorf("%w; acknowledged writes may be lost with it: %s", s.worstFinding(), cfg.salvageAdvice())
	if cfg.BeforeLoss == nil || r.isSole() && r.conf.Index > 0 {
		return refusal
	}
	lost := r.positionAfterTruncation()
	isEnough := func(term, index uint64) bool { return !raftlog.Position{Index: index, Term: term}.Before(lost) }
	if err := cfg.BeforeLoss(refusal, isEnough); err != nil {
		return err
	}
	return r.truncate(lost)
}

func votersInDatabase(cfg Config) ([]raft.Server, error) {
	state, err := txn.Load(cfg.Store, cfg.Store.Records, 1) // nobody watches
	if err != nil {
		return nil, err
	}
	var ids []uint64
	for _, m := range state.Members() {
		if !m.Learner {
			ids = append(ids, m.ID)
		}
	}
	return AllVoting(ids).Servers, nil
}

// isSole reports whether this member is the only voter. One that gets lost entries again may pass an old configuration
// in which it was.
func (r *logRepair) isSole() bool {
	return IsAmongVoters(r.conf.Servers, r.cfg.MemberID, 1) && r.Lost() == raftlog.Position{}
}

// coveringManifest returns a manifest that is not before any lost entry; nil if the database cannot stand in for these.
func (r *logRepair) coveringManifest() *Manifest {
	lastLost := r.LastLost(math.MaxUint64)
	switch {
	case r.OpenEnd, r.adopting:
		return nil
	case !r.manifestLost && lastLost <= r.manifest.Index:
		return r.manifest
	case lastLost > r.applied, r.applied == 0, r.Lost() != raftlog.Position{}:
		return nil
	case r.Last > 0 && (r.applied+1 < r.First || r.applied > r.Last):
		return nil
	}
	term, hasConf := r.appliedTerm(), r.conf.Index > 0 && r.conf.Index <= r.applied
	if r.isSole() { // no voter compares the term
		term, hasConf = cmp.Or(term, r.TermAt(r.applied+1), r.Term()), true
	}
	if term == 0 || !hasConf {
		return nil
	}
	return newManifest(r.applied, term, raft.Configuration{Servers: r.conf.Servers})
}

// appliedTerm returns the term of the last entry that the database has; 0 if it is unknown.
func (r *logRepair) appliedTerm() uint64 {
	mayBeImage := r.manifestLost || r.applied <= r.manifest.Image
	switch {
	case r.mark.Index == r.applied:
		return r.mark.Term
	case mayBeImage && r.mark.Index < r.applied: // the entry in the log may not be the committed one
		return 0
	}
	return r.TermAt(r.applied)
}

// trim removes the log up to its last lost entry. man covers these entries.
func (r *logRepair) trim(man *Manifest) error {
	if man != r.manifest {
		if err := r.replaceManifest(man); err != nil {
			return err
		}
	}
	if !r.NeedsRepair() {
		return nil
	}
	lastLost := r.LastLost(math.MaxUint64)
	if lastLost > 0 {
		r.cfg.Logger.Warn(trimmedText, "first", r.First, "last", lastLost)
	}
	return r.Repair(lastLost+1, r.Last, r.Lost())
}

// positionAfterTruncation returns the lostPosition for truncate.
func (r *logRepair) positionAfterTruncation() raftlog.Position {
	end := max(r.Last, r.manifest.Index, r.applied)
	if r.OpenEnd || r.adopting {
		end = math.MaxUint64
	}
	conf := r.conf
	if conf.Index == 0 {
		conf.Position = raftlog.Position{Index: r.applied, Term: r.Term()}
	}
	return lostPosition(r.Survey, conf, r.cfg.MemberID, end)
}

// truncate removes the log from its first lost entry on. The leader will send the entries again, or an image.
func (r *logRepair) truncate(lost raftlog.Position) error {
	first, last := r.LastLost(r.manifest.Index)+1, r.GoodUntil(r.manifest.Index)
	if r.manifestLost || r.adopting {
		last = 0
	}
	r.cfg.Logger.Warn("dropping the raft log from the first damaged entry on; the leader will send these entries again",
		"first", max(last+1, r.First), "last", r.Last, "maybe-more", r.OpenEnd)
	if err := r.Repair(first, last, lost); err != nil {
		return err
	}
	// After a crash here, the next start finds the log too short again.
	man := *r.manifest
	man.Image = max(man.Image, r.applied)
	if err := r.replaceManifest(&man); err != nil {
		return err
	}
	return raftlog.RemoveCommitMark(r.cfg.Dir)
}

// lostPosition returns what a candidate's log must reach to get the vote of a member that loses entries up to end.
func lostPosition(s *raftlog.Survey, conf raftlog.Configuration, member, end uint64) raftlog.Position {
	lost := raftlog.Position{Index: end, Term: s.Term()}
	if IsAmongVoters(conf.Servers, member, 2) { // since then, nothing was committed without the other voter
		lost = conf.Position
	}
	if lost.Before(s.Lost()) {
		return s.Lost()
	}
	return lost
}

// replaceManifest writes man. A damaged manifest stays under another name, if the file system has hard links.
func (r *logRepair) replaceManifest(man *Manifest) error {
	path := filepath.Join(r.cfg.Dir, ManifestName)
	if r.manifestLost {
		_ = point.Remove(path + damage.AsideSuffix)
		_ = os.Link(path, path+damage.AsideSuffix)
	}
	if err := writeManifest(path, man); err != nil {
		return err
	}
	if r.manifestLost && r.adopting {
		return RemoveIncoming(r.cfg.Dir)
	}
	return nil
}
