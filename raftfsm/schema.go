package raftfsm

import (
	"context"
	"slices"
	"time"

	"limpet/raftfsm/internal/entry"
	"limpet/txn"
)

// maxSchemaPause is the longest pause between two attempts to change the schema of the database.
const maxSchemaPause = time.Hour

// keepSchemaReadable gives the database checksums when all boards can read them, and takes them away while one
// cannot. So images pass in both directions during an upgrade. It returns when ctx ends.
func keepSchemaReadable(ctx context.Context, f *fsm) {
	var retry <-chan time.Time
	for pause := time.Second; ; {
		select {
		case <-ctx.Done():
			return
		case <-f.membersChanged:
		case <-retry:
		}
		retry = nil
		on, isKnown := wantsChecksums(f.current().members, f.cfg.Format)
		if !isKnown || on == f.store.HasChecksums() {
			continue
		}
		err := f.store.SetChecksums(ctx, on)
		if err != nil && ctx.Err() == nil {
			f.cfg.Logger.Warn("the database keeps its schema for now", "wants-checksums", on, "error", err)
			retry, pause = time.After(pause), min(4*pause, maxSchemaPause)
		}
	}
}

// wantsChecksums returns whether the database of a member that reads ownFormat shall have checksums. isKnown is false
// while that depends on members that have not reported their version.
func wantsChecksums(ms *Membership, ownFormat int) (on, isKnown bool) {
	isOlder := func(m *txn.Member) bool {
		// This member's own report may be from before its upgrade. A restore writes a format, but no version.
		return m != ms.Self && m.Version != "" && m.Format < entry.ChecksumsFormat
	}
	if ownFormat < entry.ChecksumsFormat || slices.ContainsFunc(ms.Boards(), isOlder) {
		return false, true
	}
	return true, ms.Self != nil && ms.allRead(entry.ChecksumsFormat)
}
