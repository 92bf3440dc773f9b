package witness

import (
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"limpet/trust"
	"limpet/witness/link"
)

const contactsName = "contacts.json"

// errNoInvite means that a witness starts for the first time, and has no invite.
var errNoInvite = errors.New("a new witness needs --invite FILE. Make the file on a board: limpet witness invite >FILE")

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
	path    string
	current atomic.Pointer[contacts]
	mu      sync.Mutex // held during a change
}

// openContacts reads the contacts in dir, and adds the invite. That may be nil, except at the first start.
func openContacts(dir string, inv *Invite) (*contactFile, error) {
	f, stored := &contactFile{path: filepath.Join(dir, contactsName)}, new(contacts)
	switch err := readStateFile(f.path, stored); {
	case errors.Is(err, os.ErrNotExist) && inv == nil:
		return nil, errNoInvite
	case errors.Is(err, os.ErrNotExist), errors.Is(err, errDamaged) && inv != nil:
	case err != nil:
		return nil, err
	}
	f.current.Store(stored)
	return f, f.change(func(c *contacts) {
		if inv == nil {
			return
		}
		c.Invited = inv.Boards
		if hash := fmt.Sprintf("%x", sha256.Sum256(inv.Credentials)); hash != c.InviteHash {
			c.InviteHash, c.Credentials = hash, inv.Credentials
		}
	})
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
	if err := writeStateFile(f.path, next); err != nil {
		return err
	}
	f.current.Store(&next)
	return nil
}
