package sqlstore

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"syscall"

	sqlite3 "modernc.org/sqlite/lib"
)

// Damage means that the database does not have what was written to it, or that the disk cannot read it.
// errors.Is reports it as ErrUnreadable.
type Damage struct {
	Path string // of the database, if a Store has it open
	ID   ID     // of the row; 0 if the damage is not that of one known row
	Key  string // of that row, if ID is set
	Err  error  // what was found
}

// Error implements error.
func (d *Damage) Error() string {
	file := cmp.Or(d.Path, "the database")
	if d.ID == 0 {
		return fmt.Sprintf("%s is damaged: %v", file, d.Err)
	}
	return fmt.Sprintf("%s is damaged at key %q, revision %d: %v", file, d.Key, d.ID.Rev(), d.Err)
}

// Unwrap returns the cause and ErrUnreadable.
func (d *Damage) Unwrap() []error { return []error{d.Err, ErrUnreadable} }

var (
	errValueChanged    = errors.New("the value does not match its checksum")
	errValueLost       = fmt.Errorf("%w", errValueChanged) // Mend has written the row without its value
	errValueUnreadable = errors.New("the pages of the value cannot be read")
)

func damagef(format string, args ...any) error { return &Damage{Err: fmt.Errorf(format, args...)} }

// sqliteError is an error of SQLite, from package sqlite or from the driver that Ask uses.
type sqliteError interface {
	error
	Code() int
}

// asDamage returns an error of SQLite as a Damage, if it says that the file is damaged or cannot be read.
func asDamage(err error) error {
	e, ok := errors.AsType[sqliteError](err)
	if _, isDamage := errors.AsType[*Damage](err); !ok || isDamage {
		return err
	}
	switch e.Code() {
	case sqlite3.SQLITE_IOERR_READ, sqlite3.SQLITE_IOERR_SHORT_READ, sqlite3.SQLITE_IOERR_CORRUPTFS:
		return &Damage{Err: err}
	}
	switch primary := e.Code() & 0xff; primary {
	case sqlite3.SQLITE_ERROR:
		// Both texts are about a number in the header.
		if strings.Contains(e.Error(), "unsupported file format") || strings.Contains(e.Error(), "same text encoding") {
			return &Damage{Err: err}
		}
	case sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB:
		return &Damage{Err: err}
	case sqlite3.SQLITE_CONSTRAINT: // no row is inserted twice, so another one has got its ID
		return &Damage{Err: err}
	}
	return err
}

// damageAt returns err. If that is a Damage, the result names the row that was requested.
func damageAt(want rowRequest, err error) error {
	if d, ok := errors.AsType[*Damage](err); ok {
		return &Damage{ID: want.id, Key: want.key, Err: d.Err}
	}
	return err
}

// noteDamage returns err. If that is a Damage, it first sets its path, and passes it to the observer.
func (r *repairs) noteDamage(err error) error {
	d, ok := errors.AsType[*Damage](err)
	if !ok {
		return err
	}
	d.Path = r.cfg.Path
	if r.cfg.Observe.Damage != nil && !r.isLost(d.ID) {
		r.cfg.Observe.Damage(d)
	}
	return err
}

// IsDiskFull reports whether err says that a file could not be written for lack of space.
func IsDiskFull(err error) bool {
	e, ok := errors.AsType[sqliteError](err)
	return ok && e.Code() == sqlite3.SQLITE_FULL || errors.Is(err, syscall.ENOSPC)
}
