package site

import "testing"

func TestNoteOfARelease(t *testing.T) {
	want := Note{Cluster: 0xdd9ffbd5d1a8fe47, Peers: Peers("").With("m2", "127.0.0.1:22380"), Boards: 2, Index: 7}
	if got := ReadNote("testdata/note-v0.5.0.json"); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
