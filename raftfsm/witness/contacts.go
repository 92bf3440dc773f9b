package witness

import (
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"limpet/certs/trust"
	"limpet/internal/damage"
	"limpet/internal/point"
	"limpet/raftfsm/witness/link"
)

const contactsName = "contacts.json"

// errNoInvite means that a witness starts for the first time, and has no invite.
var errNoInvite = errors.New("a new witness needs --invite FILE. Create the file on a cluster node: " +
	"limpet witness invite >FILE")

// contacts is how the witness reaches its boards. It begins with an invite, and the boards keep it up to date.
type contacts struct {
	// InviteHash identifies the credentials in the newest invite. If they are given again, they do not replace
	// those that a board has renewed.
	InviteHash  string       `json:"invite_hash"`
	Invited     []string     `json:"invited"` // the addresses in that invite
	Credentials []byte       `json:"credentials"`
	Boards      []link.Board `json:"boards"`

	tls *tls.Config
}

// contactFile stores contacts. All methods may be called concurrently.
type contactFile struct {
	file    damage.CopiedFile
	current atomic.Pointer[contacts]
	mu      point.Mutex // held during a change
}

// HasContacts reports whether a witness has started in dir before, so that it needs no invite.
func HasContacts(dir string) bool {
	return readStateFile(stateFileAt(filepath.Join(dir, contactsName)), new(contacts)) == nil
}

// IsNewInvite reports whether the witness in dir has last started with another invite than inv.
func IsNewInvite(dir string, inv *Invite) bool {
	var stored contacts
	if err := readStateFile(stateFileAt(filepath.Join(dir, contactsName)), &stored); err != nil {
		return false
	}
	return stored.InviteHash != inviteHash(inv) || !slices.Equal(stored.Invited, inv.Boards)
}

func inviteHash(inv *Invite) string { return fmt.Sprintf("%x", sha256.Sum256(inv.Credentials)) }

// openContacts reads the contacts in dir, and adds the invite. That may be nil, except at the first start.
func openContacts(dir string, inv *Invite, h *damage.History) (*contactFile, error) {
	f, stored := &contactFile{file: stateFileAt(filepath.Join(dir, contactsName))}, new(contacts)
	mendErr := f.file.Mend(h) // the scrub tries again
	switch err := readStateFile(f.file, stored); {
	case errors.Is(err, os.ErrNotExist) && inv == nil:
		return nil, errNoInvite
	case errors.Is(err, os.ErrNotExist), damage.IsLost(err) && inv != nil:
	case damage.IsLost(err):
		return nil, fmt.Errorf("%w, and has no good copy: start the witness with --invite FILE. "+
			"Create the file on a cluster node: limpet witness invite >FILE", err)
	case err != nil:
		return nil, err
	}
	f.current.Store(stored)
	err := f.change(func(c *contacts) {
		if inv == nil {
			return
		}
		c.Invited = inv.Boards
		if hash := inviteHash(inv); hash != c.InviteHash {
			c.InviteHash, c.Credentials = hash, inv.Credentials
		}
	})
	if err == nil && damage.IsLost(mendErr) {
		err = f.file.Mend(h) // ends the findings
	}
	return f, err
}

// mend repairs the file from its copy, or else from memory.
func (f *contactFile) mend(h *damage.History) error {
	if err := f.file.Mend(h); !damage.IsLost(err) {
		return err
	}
	return errors.Join(f.change(func(*contacts) {}), f.file.Mend(h))
}

// change replaces the contacts by a changed copy. The file is written only if its content changes.
func (f *contactFile) change(edit func(*contacts)) (err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	next := *f.current.Load()
	edit(&next)
	if next.tls, err = trust.WitnessTLS(next.Credentials); err != nil {
		return err
	}
	if err := writeStateFile(f.file, next); err != nil {
		return err
	}
	f.current.Store(&next)
	return nil
}
