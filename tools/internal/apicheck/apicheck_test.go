package main

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"limpet/tools/internal/history"
	"limpet/tools/internal/history/historytest"
)

const (
	declareT = "type T struct{ N int }\nfunc (T) M() {}\n"
	aliasT   = "package a\nimport \"m/internal/moved\"\ntype T = moved.U\n"
)

var released = map[string]string{
	"go.mod":               "module m\ngo 1.26\n",
	"a/t.go":               "package a\n" + declareT,
	"a/f.go":               "package a\nfunc F() {}\n",
	"b/b.go":               "package b\nimport \"m/a\"\nfunc G(a.T) {}\n",
	"c/c.go":               "package c\nimport \"m/internal/hidden\"\ntype T = hidden.T\n",
	"internal/hidden/t.go": "package hidden\n" + declareT,
	"d/d.go":               "package d\nimport \"m/internal/part\"\nvar V part.T\n",
	"internal/part/t.go":   "package part\n" + declareT,
	"internal/hidden/f.go": "package hidden\nfunc F() {}\n",
}

func TestChanges(t *testing.T) {
	moved := "package moved\n" + strings.ReplaceAll(declareT, "T", "U")
	type files = map[string]string
	for _, c := range []struct {
		name    string
		changes files
		lost    string
		want    []string
	}{
		{name: "added", changes: files{"a/new.go": "package a\nfunc New() {}\n"}},
		{name: "internal", changes: files{"internal/hidden/f.go": ""}},
		{name: "removed name", changes: files{"a/f.go": ""}, want: []string{"a.F: removed"}},
		{name: "removed package", changes: files{"b/b.go": ""}, want: []string{"package m/b: removed"}},
		{name: "lost earlier", changes: files{"a/f.go": ""}, lost: "# comment\na.F\n"},
		{name: "back again", lost: "a.F\n", want: []string{"a.F is back: remove it from the list"}},
		{name: "moved", changes: files{"a/t.go": aliasT, "internal/moved/u.go": moved}},
		{name: "moved internal package", changes: files{
			"d/d.go":               "package d\nimport \"m/internal/x/part\"\nvar V part.T\n",
			"internal/x/part/t.go": "package part\n" + declareT,
		}},
		{
			name:    "another internal type",
			changes: files{"d/d.go": "package d\nimport \"m/internal/hidden\"\nvar V hidden.T\n"},
			want:    []string{"d.V: changed from internal/part.T to m/c.T"},
		},
		{
			name:    "moved and changed",
			changes: files{"a/t.go": aliasT, "internal/moved/u.go": "package moved\ntype U struct{ N int; s []int }\n"},
			want:    []string{"a.T.M: removed", "a.T: old is comparable, new is not"},
		},
		{
			name:    "changed behind an alias",
			changes: files{"internal/hidden/t.go": "package hidden\ntype T struct{}\nfunc (T) M() {}\n"},
			want:    []string{"c.T.N: removed"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := t.TempDir()
			commit := historytest.Commit(t, root, released)
			historytest.Write(t, root, c.changes)
			got, err := check(root, []release{{commit, c.lost}})
			if err != nil {
				t.Fatal(err)
			}
			for i := range got {
				got[i] = strings.TrimPrefix(got[i], "since "+commit+": ")
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestWithoutTheRelease(t *testing.T) {
	root := t.TempDir()
	historytest.Commit(t, root, released)
	if _, err := check(root, releases); !errors.Is(err, history.ErrMissing) {
		t.Errorf("got %v, want %v", err, history.ErrMissing)
	}
}
