package printer

import (
	"fmt"
	"io"
	"os"
	"sync"
	"time"
)

const (
	// progressInterval is the shortest time between two updates of a ProgressLine.
	progressInterval = 200 * time.Millisecond
	// quietTime is how long a ProgressLine waits for an update before it shows the age of its step.
	quietTime = 2 * time.Second
	// maxShownText leaves room for the step and its age in 80 columns.
	maxShownText = 60
)

// ProgressLine shows on a terminal how far a step is, in a line that it overwrites. While a part of the step counts no
// bytes, such as the check of a database, the line shows the time since the step began. The caller must call Clear.
type ProgressLine struct {
	w     io.Writer // nil: stderr is not a terminal
	step  string
	began time.Time

	mu    sync.Mutex  // guards the fields below, and keeps two writes to w apart
	last  time.Time   // of the last write; zero while nothing is shown
	quiet *time.Timer // nil after Clear
}

// NewProgressLine returns the line for a step. It shows nothing if stderr is not a terminal.
func NewProgressLine(what string) *ProgressLine {
	if !IsTerminal(os.Stderr) {
		return new(ProgressLine)
	}
	return newProgressLine(os.Stderr, what)
}

func newProgressLine(w io.Writer, step string) *ProgressLine {
	p := &ProgressLine{w: w, step: step, began: time.Now()}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.quiet = time.AfterFunc(quietTime, p.showAge)
	return p
}

// Update shows the progress. It is a place.Progress.
func (p *ProgressLine) Update(done, total int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.w == nil || time.Since(p.last) < progressInterval {
		return
	}
	of := ""
	if total > 0 {
		of = " of " + SizeText(total)
	}
	rate := int64(float64(done) / max(time.Since(p.began).Seconds(), 0.001))
	p.showLocked(fmt.Sprintf("%s%s, %s/s", SizeText(done), of, SizeText(rate)))
}

// Show shows a text in place of the bytes. It cuts the text, since it can overwrite only one row of the terminal.
func (p *ProgressLine) Show(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.w != nil {
		p.showLocked(fmt.Sprintf("%v, %.*s", time.Since(p.began).Round(time.Second), maxShownText, Printable(text)))
	}
}

func (p *ProgressLine) showAge() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.quiet != nil {
		p.showLocked(fmt.Sprint("still working after ", time.Since(p.began).Round(time.Second)))
	}
}

func (p *ProgressLine) showLocked(text string) {
	_, _ = fmt.Fprintf(p.w, "\r%s: %s \x1b[K", p.step, text)
	p.last = time.Now()
	if p.quiet != nil {
		p.quiet.Reset(quietTime)
	}
}

// Clear removes the line. After that, only Update shows it again.
func (p *ProgressLine) Clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.last.IsZero() {
		_, _ = fmt.Fprint(p.w, "\r\x1b[K")
	}
	p.last, p.quiet = time.Time{}, nil // the timer fires once more, without an effect
}
