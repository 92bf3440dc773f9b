package finding

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"
)

func TestLog(t *testing.T) {
	l := &Log{Logger: slog.New(slog.DiscardHandler)}
	want := func(notices int, findings ...Finding) {
		t.Helper()
		if got, n := l.Findings(), len(l.Notices.Recent()); !slices.Equal(got, findings) || n != notices {
			t.Errorf("got %v and %d notices, want %v and %d", got, n, findings, notices)
		}
	}
	l.RaiseBriefly(SnapshotFailed, "it failed")
	l.Raise(SnapshotFailed.For("cleanup").At(Critical).Run("ls"), "no cleanup", "error", "full")
	l.End(SnapshotFailed)
	want(1, SnapshotFailed.At(Critical).Run("ls").New("On {member}: no cleanup: full."))
	l.EndWhen(SnapshotFailed.For("cleanup"), func() bool { return true })
	for _, done := range l.Notices.startChecks() {
		<-done
	}
	l.Raise(BackupOnDataDisk, "only a notice")
	l.Raise(PlainPeers, "the table has the text")
	want(2, PlainPeers.Finding)
	l.End(PlainPeers)
	for i := range 9 {
		l.Notices.Add(fmt.Sprint("snapshot", i), "a stranger")
	}
	want(10, slices.Repeat(List{OtherNotice.New("On {member}: a stranger.")}, maxOtherNotices)...)
}
