package transport

import (
	"math"
	"time"
)

// Progress is what a leader knows of another member.
type Progress struct {
	ID          uint64
	Match       uint64        // the highest index known to be in the member's log
	SinceAnswer time.Duration // time since its last answer; negative if there was none
	// Start of the current time without failed calls; zero if the last call failed.
	AnsweringSince time.Time
	// Time since the member last came closer to the commit index; 0 if it has everything.
	Stuck   time.Duration
	Appends AppendStats // calls since the Node was opened
}

// AppendStats counts the calls with entries to a member, and has the durations in milliseconds of
// those that were answered.
type AppendStats struct {
	Failed, Done                    uint64
	Newest, Mean, Shortest, Longest float64 // 0 until a call was answered
	meanOfSquares                   float64
}

// Deviation returns the standard deviation.
func (a AppendStats) Deviation() float64 {
	return math.Sqrt(max(0, a.meanOfSquares-a.Mean*a.Mean)) // rounding can make it negative
}

// done adds a call that was answered.
func (a *AppendStats) done(took time.Duration) {
	ms := float64(took) / float64(time.Millisecond)
	if a.Done == 0 {
		a.Shortest = ms
	}
	n := float64(a.Done)
	a.Mean = (n*a.Mean + ms) / (n + 1)
	a.meanOfSquares = (n*a.meanOfSquares + ms*ms) / (n + 1)
	a.Newest, a.Shortest, a.Longest = ms, min(a.Shortest, ms), max(a.Longest, ms)
	a.Done++
}
