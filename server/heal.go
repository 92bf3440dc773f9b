package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/wrapperspb"

	"limpet/internal/damage"
	"limpet/internal/member/settings"
	"limpet/internal/wait"
	"limpet/raftfsm"
	"limpet/server/internal/diskspace"
	"limpet/sqlstore"
)

// The pauses between attempts to repair the database. Each attempt reads all of it.
const (
	firstHealPause  = time.Second
	maxStartPause   = 30 * time.Second
	maxRunningPause = time.Hour
)

// lookAgainPause is the pause between two cheap looks at whether a repair has become possible.
const lookAgainPause = 10 * time.Second

// maxImagesForValues is how often a member asks for an image because of values that no source has.
const maxImagesForValues = 3

// errStartAgain means that the member has stopped to repair its database. Rejoins returns true for it.
var errStartAgain = errors.New("this member must restart to repair its database")

// onBroken stops a member whose raft node cannot go on. After damage it starts again, and healAtStart meets the same.
func (e *environment) onBroken(err error) {
	if errors.Is(err, sqlstore.ErrUnreadable) {
		err = fmt.Errorf("%w: %w", errStartAgain, err)
	}
	e.life.fail(err)
}

// noteDamage implements sqlstore.Observer.Damage. It does not block.
func (a *appliedState) noteDamage(d *sqlstore.Damage) {
	wait.TrySend(a.damageFound, d) // if it is full, the next repair examines the whole file
}

// keepHealed repairs the database whenever damage is found, until ctx ends.
func (s *services) keepHealed(ctx context.Context, p *peering) {
	file := s.dir.Database()
	var retry <-chan time.Time
	if slices.ContainsFunc(s.damage.Summary().Unrepaired, func(f damage.Finding) bool { return f.File == file }) {
		retry = time.After(0)
	}
	for pause, failures := firstHealPause, 0; ; {
		select {
		case <-ctx.Done():
			return
		case d := <-s.damageFound:
			s.damage.Found(file, d)
			s.handOver()
		case <-retry:
		}
		began := time.Now()
		lost, err := s.store.Mend(ctx)
		if ctx.Err() != nil {
			return
		}
		select {
		case <-s.damageFound: // it was found in the old file
		default:
		}
		if err == nil && len(lost) == 0 {
			s.damage.Repaired(file, "all rows and records pass their checks again")
			retry, pause, failures = nil, firstHealPause, 0
			continue
		}
		s.reportUnhealed(lost, err)
		failures++
		// If the others have lost the value, too, each image is written in vain.
		if boards := p.answeringBoards(ctx); len(boards) > 0 && (err != nil || failures <= maxImagesForValues) {
			_ = s.comparison.requestRebuild(boards[failures%len(boards)]) // one may be running already
		}
		pause = max(pause, 4*time.Since(began)) // a small board has other things to do
		retry = time.After(pause)
		if err != nil && !wait.Sleep(ctx.Done(), pause) { // else each failing read would start an attempt
			return
		}
		pause = min(2*pause, maxRunningPause)
	}
}

// reportUnhealed logs the result of a repair that has not succeeded.
func (s *services) reportUnhealed(lost []*sqlstore.Damage, err error) {
	for _, d := range lost {
		s.damage.Found(d.Path, d)
	}
	if err != nil {
		s.log.Error("the database could not be repaired; trying again. If there is no other copy, "+
			"run the command shown; without a service, first stop this member",
			"command", settings.SalvageCommand(&s.cfg.Config), "error", err)
		return
	}
	s.log.Error("no good copy of some values was found, so reads of them fail; trying again. "+
		"To discard these values, overwrite or delete their keys, and compact",
		"values", len(lost), "first-key", lost[0].Key, "revision", lost[0].ID.Rev())
}

// healAtStart repairs a database that keeps the member from starting. cause is the Damage. isOpen says that the
// store is open, and only its content does not fit the log. The start must end with the result, for which Rejoins
// returns true after a success.
func (p *peering) healAtStart(ctx context.Context, cause error, isOpen bool, disks *diskspace.Monitor) error {
	file := p.dir.Database()
	p.damage.Found(file, cause)
	setStage(p.cfg.Doing, "waiting: for a good copy of the damaged database", nil)
	err := p.life.runStage(ctx, func(ctx context.Context) error {
		for pause := firstHealPause; ; pause *= 2 {
			began, before := time.Now(), p.prospects(ctx, disks)
			err := p.replaceDatabase(ctx, isOpen, disks)
			if err == nil {
				return nil
			}
			if !p.local.KnowsOtherBoards() {
				return fmt.Errorf("no good copy of %s was found. "+
					"To salvage the readable data, run: %s", file, settings.SalvageCommand(&p.cfg.Config))
			}
			p.log.Warn("waiting for a good copy of the database from another member. "+
				"If all other members are permanently lost, run the command shown; "+
				"without a service, first stop this member",
				"command", settings.SalvageCommand(&p.cfg.Config), "file", file, "error", err)
			pause = min(pause, max(maxStartPause, 100*time.Since(began)), maxRunningPause)
			for left := pause; left > 0 && p.prospects(ctx, disks) == before; left -= lookAgainPause {
				wait.Sleep(ctx.Done(), min(left, lookAgainPause))
			}
			if !wait.Sleep(ctx.Done(), firstHealPause/10) {
				return fmt.Errorf("stopped before the database was repaired: %w", ctx.Err())
			}
		}
	})
	if err != nil {
		return fmt.Errorf("%w; %w", cause, err)
	}
	p.log.Warn("this member has received a good copy of its database, and restarts", "file", file)
	return errStartAgain
}

// prospects returns a text that changes when another attempt to repair the database may have another result: when
// boards come or go, open their databases or get a leader, and when the disk gets room.
func (p *peering) prospects(ctx context.Context, disks *diskspace.Monitor) string {
	var facts []string
	for _, board := range p.local.FindOtherBoards(ctx) {
		facts = append(facts, fmt.Sprint(board.ID, len(board.Members) > 0, board.Leader != 0))
	}
	slices.Sort(facts)
	info, err := os.Stat(p.dir.Database())
	return fmt.Sprint(facts, err == nil && disks.CheckRoom(info.Size()) == nil)
}

// offerRemains gives other members also the rows that SQLite cannot reach. They may need one before they can send an
// image.
func (p *peering) offerRemains(ctx context.Context) {
	if p.ownRows.Load() != nil {
		return
	}
	if remains, err := sqlstore.ReadRemains(ctx, p.dir.Database(), nil); err == nil {
		p.life.closeAt(stepCloseFiles, remains.Close)
		p.ownRows.Store(new(remains.Source()))
	}
}

// replaceDatabase tries once to get the rows that the database lacks, or else a whole one, from the log or from
// another board. The log, the term and the vote stay, so the member has lost nothing that it has acknowledged.
func (p *peering) replaceDatabase(ctx context.Context, isOpen bool, disks *diskspace.Monitor) error {
	err := errors.New("no other node has its database open")
	if !isOpen {
		if err = sqlstore.MendFile(ctx, p.dir.Database(), p.goodCopies); err == nil {
			return nil
		}
		if last, _ := raftfsm.LogIndex(p.dir.RaftLog()); last > 0 && !p.local.KnowsOtherBoards() {
			if err = raftfsm.RebuildStopped(ctx, p.dir.RaftLog(), p.writeReplayed); err == nil {
				return nil
			}
			p.log.Warn(noReplayText, "error", err)
		}
	}
	for _, board := range p.local.FindOtherBoards(ctx) {
		p.offerRemains(ctx)
		if len(board.Members) == 0 {
			continue
		}
		err = raftfsm.RebuildStopped(ctx, p.dir.RaftLog(), func(ctx context.Context, index uint64, w io.Writer) error {
			if board.Applied < index {
				return fmt.Errorf("member %x is behind: it has index %d of %d", board.ID, board.Applied, index)
			}
			receive := func(w io.Writer) error {
				return p.local.Receive(ctx, board.ID, "Image", wrapperspb.UInt64(index), w)
			}
			if err := p.makeRoomForImage(disks, !isOpen && board.Leader != 0, receive); err != nil {
				return err
			}
			return receive(w)
		})
		if err == nil {
			return nil
		}
	}
	return err
}

// makeRoomForImage returns an error unless a second database fits. If mayRemove is set, it removes the damaged one
// instead, once receive has shown that a good one can be had.
func (p *peering) makeRoomForImage(disks *diskspace.Monitor, mayRemove bool, receive func(io.Writer) error) error {
	file := p.dir.Database()
	info, err := os.Stat(file)
	if err != nil {
		return nil // it takes no room
	}
	if err := disks.CheckRoom(info.Size()); err == nil || !mayRemove {
		return err
	}
	if err := receive(io.Discard); err != nil {
		return err
	}
	p.log.Warn("removing the damaged database, since the disk has no space for both it and the good copy", "file", file)
	// After a crash, the start finds an empty database. That gets the entries from the log, or an image.
	for _, suffix := range []string{"-wal", ""} {
		if err := os.Truncate(file+suffix, 0); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}
