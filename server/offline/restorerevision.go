package offline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"limpet/backup/migrate"
	"limpet/backup/place"
	"limpet/backup/snapshot"
	"limpet/internal/fileutil"
	"limpet/server/datadir"
	"limpet/server/settings"
	"limpet/server/startrev"
)

// Earlier says where to look for revisions that clients may have seen. The data directory, and those beside it, are
// always searched.
type Earlier struct {
	// Auto lets Restore choose the revision. Otherwise Restoring.Bump holds, unless it is known to be too small.
	Auto bool
	// Members has the settings of members whose places of backups and snapshots are searched.
	Members []settings.Config
	// Backups and Snapshots are further places, such as the one that is restored from. Each is searched for both.
	Backups   []place.Objects
	Snapshots []snapshot.Place
	// ReadSnapshot returns the revision of a snapshot. If it is nil, the snapshot is read without a key, and unpacked
	// in the folder for temporary files.
	ReadSnapshot func(snapshot.Place, snapshot.Snapshot) (int64, error)
}

// search looks into each place once. from is as in Restoring.
func (e Earlier) search(ctx context.Context, dataDir, from string) *startrev.Search {
	ctx = place.WaitWhileBusy(ctx, nil) // a place that has died with the cluster must not delay the restore
	s := &startrev.Search{From: from, HasSourceBackup: len(e.Backups) > 0}
	s.DataDirs(dataDir)
	backups := slices.Clone(e.Backups)
	finalDir := strings.TrimSuffix(dataDir, "/"+datadir.StagedFolder) // differs for a restore in place
	own := snapshot.Dir{Path: filepath.Join(finalDir, datadir.SnapshotsFolder)}
	snapshots := append(slices.Clone(e.Snapshots), own)
	for _, m := range e.Members {
		if m.Backup.Place != "" {
			dest, err := place.OpenObjects(m.Backup.Place, m.Snapshots.S3)
			if err != nil {
				s.Failed(m.Backup.Place, err)
			} else {
				defer dest.Close()
				backups = append(backups, dest)
			}
		}
	}
	for _, dest := range e.Snapshots {
		if dest.String() == own.Path {
			continue // it has no continuous backup, and is missing until the first snapshot
		}
		if objects := snapshot.ObjectsBeside(dest); objects != nil {
			backups = append(backups, objects)
		}
	}
	for i, objects := range backups {
		if slices.ContainsFunc(backups[:i], func(o place.Objects) bool { return o.String() == objects.String() }) {
			continue
		}
		answers := s.Backups(ctx, objects)
		if dest := snapshot.SnapshotsBeside(objects); dest != nil && answers {
			snapshots = append(snapshots, dest)
		}
	}
	if e.ReadSnapshot == nil {
		e.ReadSnapshot = SnapshotReader(ctx, fileutil.TempDir())
	}
	searched := map[string]bool{}
	searchAll := func(places iter.Seq[snapshot.Place]) {
		for dest := range places {
			if !searched[dest.String()] {
				searched[dest.String()] = true
				read := func(one snapshot.Snapshot) (int64, error) { return e.ReadSnapshot(dest, one) }
				s.Snapshots(ctx, dest, read)
			}
		}
	}
	searchAll(slices.Values(snapshots))
	for _, m := range e.Members {
		searchAll(snapshotPlaces(&m, s.Failed))
	}
	return s
}

// SnapshotReader returns a function for Earlier.ReadSnapshot that has its temporary files in spool.
func SnapshotReader(ctx context.Context, spool string) func(snapshot.Place, snapshot.Snapshot) (int64, error) {
	return func(place snapshot.Place, s snapshot.Snapshot) (rev int64, err error) {
		opening := snapshot.Opening{Title: s.Location, Spool: spool, Etcd: true}
		err = useSnapshot(ctx, place, s, opening, func(contents *snapshot.Contents, db *snapshot.Database) (err error) {
			rev = contents.Revision
			if contents.Etcd {
				rev, err = migrate.EtcdRevision(ctx, db.Path)
			}
			return err
		})
		return rev, err
	}
}

// useSnapshot opens a snapshot, calls use, and removes the temporary files.
func useSnapshot(
	ctx context.Context, place snapshot.Place, s snapshot.Snapshot, o snapshot.Opening,
	use func(*snapshot.Contents, *snapshot.Database) error,
) (err error) {
	file := s.Location
	if _, local := place.(snapshot.Dir); !local {
		fetched, fetchErr := snapshot.FetchTo(ctx, place, s.Name, o.Spool, nil)
		if fetchErr != nil {
			return fetchErr
		}
		defer func() { err = errors.Join(err, fetched.Drop()) }()
		file = fetched.Name()
	}
	contents, database, err := o.Open(ctx, file)
	if err != nil {
		return err
	}
	return errors.Join(use(contents, database), database.Close())
}

// revisionChooser chooses for a database of revision rev.
type revisionChooser struct {
	rev    int64
	search *startrev.Search
	now    time.Time

	bump            int64    // by how much the revision is raised
	notes, warnings []string // what the operator should know about that
}

func newRevisionChooser(rev int64, search *startrev.Search, now time.Time) *revisionChooser {
	c := &revisionChooser{rev: rev, search: search, now: now}
	for _, err := range search.Errors {
		c.warnings = append(c.warnings, err.Error())
	}
	return c
}

func anyTrace(startrev.Trace) bool { return true }

// auto begins above all that was found, and follows the clock.
func (c *revisionChooser) auto() error {
	highest := c.search.Highest(anyTrace)
	start, err := startrev.Choose(max(c.rev, highest.Revision), c.now)
	if err != nil {
		return err
	}
	c.bump = start - c.rev

	switch {
	case highest.Revision > c.rev:
		c.notef("revisions continue above %d, the highest that was found (%s)", highest.Revision, highest.Where)
	case !startrev.UsesClock(c.now):
		c.warnf("found no trace of an earlier restore, and the clock is wrong (%s). If you have restored before, "+
			"revisions may go back", c.now.UTC().Format("2006-01-02 15:04 MST"))
	case !c.search.HasSourceBackup || len(c.search.Errors) > 0:
		c.notef("found no trace of an earlier restore. If there was one, this machine's clock must be correct, " +
			"or revisions may be reused")
	default: // scripts expect a note
		c.notef("revisions continue above all that the backup has")
	}
	return nil
}

// given adds bump, as etcdutl does. It adds more only if that would surely repeat revisions. 0 keeps the revisions.
func (c *revisionChooser) given(bump int64) error {
	c.bump = bump
	sure := c.search.Highest(func(t startrev.Trace) bool { return !t.Doubtful })
	if bump > 0 && sure.Revision >= c.rev+bump {
		c.warnf("--bump-revision %d is too small, so more was added", bump)
		return c.auto()
	}
	c.checkFixed(c.search.Highest(anyTrace))
	return nil
}

// shared adds bump for a member of cluster, whose other members are restored separately. All must add the same, so
// neither the clock nor a trace may change it.
func (c *revisionChooser) shared(bump int64, cluster uint64) error {
	c.bump = bump
	// A trace of the same cluster may be from the members that were restored first, and already run.
	sure := c.search.Highest(func(t startrev.Trace) bool { return !t.Doubtful && t.Cluster != cluster })
	if bump > 0 && sure.Revision >= c.rev+bump {
		enough := ((sure.Revision-c.rev)/startrev.Margin + 2) * startrev.Margin
		return fmt.Errorf("the cluster would begin at revision %d, but clients may have seen %d (%s): "+
			"restore all members with --bump-revision %d", c.rev+bump, sure.Revision, sure.Where, enough)
	}
	c.checkFixed(c.search.Highest(anyTrace))
	return nil
}

// checkFixed says what is known about a revision that the operator has set.
func (c *revisionChooser) checkFixed(highest startrev.Trace) {
	switch start := c.rev + c.bump; {
	case highest.Revision > start:
		c.warnf("the cluster begins at revision %d, but %d was reached before (%s); "+
			"clients that have seen that revision miss changes until they are restarted",
			start, highest.Revision, highest.Where)
	case c.bump > 0 && highest.Revision <= c.rev:
		c.notef("found no trace of an earlier restore. If you have restored before, " +
			"--bump-revision must be larger than it was then")
	}
}

func (c *revisionChooser) notef(format string, args ...any) {
	c.notes = append(c.notes, fmt.Sprintf(format, args...))
}

func (c *revisionChooser) warnf(format string, args ...any) {
	c.warnings = append(c.warnings, fmt.Sprintf(format, args...))
}

// chooseRevision chooses for the database of r, which has revision rev.
func (r *restoreRun) chooseRevision(ctx context.Context, rev int64) (*revisionChooser, error) {
	if r.Earlier == nil {
		return &revisionChooser{bump: r.Bump}, nil
	}
	c := newRevisionChooser(rev, r.Earlier.search(ctx, r.cfg.DataDir, r.From), time.Now())
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	switch {
	case len(r.cfg.InitialMembers) > 1:
		return c, r.chooseShared(ctx, c)
	case r.Earlier.Auto:
		return c, c.auto()
	}
	return c, c.given(r.Bump)
}

func (r *restoreRun) chooseShared(ctx context.Context, c *revisionChooser) error {
	if r.Earlier.Auto {
		r.Bump = RestoreBump
	}
	hash, err := r.readDatabase(ctx, io.Discard)
	if err != nil {
		return err
	}
	found, _ := r.newCluster(hash)
	return c.shared(r.Bump, found.Cluster)
}
