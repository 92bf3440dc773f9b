package finding

import (
	"cmp"
	"log/slog"
)

// maxOtherNotices bounds the findings of the kind OtherNotice, since any machine on the network can cause some.
const maxOtherNotices = 3

// Log is the log of a member, and has the findings that the member has raised. Each is also a notice, which earlier
// releases read. All methods may be called concurrently.
type Log struct {
	*slog.Logger
	Notices Notices
}

func (k Kind) key() string { return k.ID + " " + k.subject }

// Raise logs a warning, and keeps it as a finding. If its cause can end while the member runs, the caller must call
// End or EndWhen.
func (l *Log) Raise(k Kind, msg string, args ...any) {
	l.Keep(k, msg, args...)
	l.Warn(msg, args...)
}

// Keep is Raise without the line in the log.
func (l *Log) Keep(k Kind, msg string, args ...any) {
	l.Notices.addPermanent(k, k.key(), noticeText(msg, args))
}

// RaiseBriefly keeps a finding for noticeTTL, and logs nothing.
func (l *Log) RaiseBriefly(k Kind, msg string, args ...any) {
	l.Notices.add(k, k.key(), noticeText(msg, args))
}

// End removes a finding, if it was raised.
func (l *Log) End(k Kind) { l.Notices.Resolve(k.key()) }

// EndWhen removes a finding that was raised as soon as isOver returns true; see Notices.EndWhen.
func (l *Log) EndWhen(k Kind, isOver func() bool) { l.Notices.EndWhen(k.key(), isOver) }

// Findings returns the current findings, the newest first. ThisMember stands for the member's name.
func (l *Log) Findings() (out List) {
	others := 0
	for _, n := range l.Notices.recent() {
		f := n.kind.New(cmp.Or(n.kind.Text, Sentence("on "+ThisMember+": "+n.Text)))
		if OtherNotice.Matches(f) {
			others++
		}
		isSurplus := OtherNotice.Matches(f) && others > maxOtherNotices
		if !isSurplus && !derivedFromFacts.AppliesTo(f) {
			out = append(out, f)
		}
	}
	return out
}
