package server

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"limpet/internal/shell"
	"limpet/server/datadir"
	"limpet/sqlstore"
)

// Answer receives the result of an SQL query: the names of the columns once, and then each row. The functions must not
// keep their slices.
type Answer struct {
	Columns func(names []string) error
	Row     func(values []driver.Value) error
}

// AskDatabase runs an SQL query on the database of a data directory. If a member runs with it, the member first writes
// what it has in memory.
func AskDatabase(ctx context.Context, dir, sql string, a Answer) error {
	if err := datadir.HasMember(dir); err != nil {
		return fmt.Errorf("%s is not a limpet data directory (%w); name one with --data-dir, or a snapshot with --file",
			dir, err)
	}
	file := filepath.Join(dir, datadir.DatabaseFile)
	if _, err := os.Stat(file); errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("the member of %s has no database yet", dir)
	}
	if _, err := AdminOf(dir).Flush(ctx); err != nil {
		return err
	}
	return query(ctx, sqlstore.Question{Path: file, SQL: sql}, a)
}

// AskSnapshot runs an SQL query on a file that no process writes, such as a snapshot.
func AskSnapshot(ctx context.Context, file, sql string, a Answer) error {
	if filepath.Base(file) == datadir.DatabaseFile && datadir.HasMember(filepath.Dir(file)) == nil {
		return fmt.Errorf("%s belongs to a data directory, and may lack the newest changes: use --data-dir %s", file,
			shell.Word(filepath.Dir(file)))
	}
	if info, err := os.Stat(file + "-wal"); err == nil && info.Size() > 0 {
		return fmt.Errorf("%s has its newest changes in %s-wal; copy it with sqlite3 %s '.backup NEW', "+
			"and query the copy", file, file, file)
	}
	return query(ctx, sqlstore.Question{Path: file, Immutable: true, SQL: sql}, a)
}

func query(ctx context.Context, q sqlstore.Question, a Answer) error {
	err := sqlstore.Ask(ctx, q, a.Columns, a.Row)
	if errors.Is(err, sqlstore.ErrReadOnly) {
		return errors.New(strings.TrimPrefix(err.Error(), "sqlstore: ")) // the operator does not know the package
	}
	return err
}
