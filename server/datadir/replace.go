package datadir

import (
	"fmt"
	"path/filepath"
	"strings"

	"limpet/internal/damage"
)

// damagedFolder has the database and the raft log of the last member that ReplaceMember has replaced.
const damagedFolder = "damaged-member"

// OpenDamaged is Open for a directory whose identity may be lost. In that case the result has a new identity in memory
// only, with which the member can ask others. LostIdentity then returns the damage, and Save returns it, too.
func OpenDamaged(path string) (*Dir, error) {
	d, err := Open(path)
	if !damage.IsLost(err) {
		return d, err
	}
	d = &Dir{path: path, id: newIdentity(path), lost: err}
	d.id.Rejoin = true
	if d.lock, err = lockDir(path); err != nil {
		return nil, err
	}
	return d, nil
}

// LostIdentity returns why the identity could not be read; nil if it could.
func (d *Dir) LostIdentity() error { return d.lost }

// ReplaceMember gives the directory a new identity, for a member that has lost its identity, or its term and vote.
// The new member is to take the place of the old one in cluster. The next Open moves the old data into a folder, whose
// path is returned. The data of a member that was replaced earlier is removed.
//
// The findings of h in the old data count as repaired. No other method may run meanwhile.
func (d *Dir) ReplaceMember(cluster uint64, h *damage.History) (folder string, err error) {
	old, id := d.Identity(), newIdentity(d.path)
	folder = d.File(damagedFolder)
	if err := removeAll(folder, old.OldRaftDir); err != nil {
		return "", fmt.Errorf("remove the data that was set aside earlier: %w", err)
	}
	id.ObeysChosen, id.Secured, id.Rejoin = old.ObeysChosen, old.Secured, true
	id.OldData, id.OldRaftDir, id.FormerCluster = damagedFolder, old.RaftDir, FormatID(cluster)
	if d.lost == nil {
		id.Replaces = old.MemberID
	}
	d.lost = nil
	if err := d.Save(id); err != nil {
		return "", err
	}
	d.markRepaired(h, RaftLogOf(d.path, old), "the member joins again without data")
	return folder, nil
}

// markRepaired ends the findings in the files of a member that was replaced.
func (d *Dir) markRepaired(h *damage.History, raftLog, how string) {
	for _, f := range h.Summary().Unrepaired {
		for _, prefix := range []string{raftLog, d.Database(), d.File(identityFile)} {
			if strings.HasPrefix(filepath.Clean(f.File), prefix) {
				h.Repaired(f.File, how)
			}
		}
	}
}
