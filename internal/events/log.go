package events

import (
	"encoding/json"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"limpet/internal/damage"
	"limpet/internal/wait"
)

const (
	// maxEvents is how many events are kept. The file then has about 15 KiB.
	maxEvents = 100
	// saveDelay lets the events of one cause share a write.
	saveDelay = 5 * time.Second
)

// Log has the last events of a member, and keeps them in a file. The member can do without that file: no method
// returns its errors, and only Open and Close wait for the disk. All methods may be called concurrently.
type Log struct {
	path   string
	opened time.Time
	added  chan struct{} // holds one
	saving wait.Detached

	mu      sync.Mutex // guards the fields below
	content logFile
	unsaved bool
	timer   *time.Timer // starts the next write; nil if none is planned
	writes  *rate.Limiter
	closed  bool
}

// logFile is the format of the file.
type logFile struct {
	Events []Event         `json:"events"`
	Posted json.RawMessage `json:"posted,omitempty"`
}

// Open reads the events from a file. If it is missing or damaged, the log begins empty.
func Open(path string) *Log {
	l := &Log{path: path, opened: time.Now(), added: make(chan struct{}, 1)}
	l.writes = rate.NewLimiter(rate.Every(10*time.Minute), 10)
	if damage.ReadSealed(path, &l.content) != nil {
		l.content = logFile{}
	}
	return l
}

// Close writes what is not in the file yet, and waits for that at most half a second. It writes nothing just after
// Open, so that a member that fails at each start does not replace the events that show why.
func (l *Log) Close() {
	l.mu.Lock()
	l.closed = true
	if l.timer != nil {
		l.timer.Stop()
	}
	l.mu.Unlock()
	if time.Since(l.opened) >= saveDelay {
		l.saving.Run(l.save)
	}
}

// Add adds an event that happens now. It does nothing if l is nil.
func (l *Log) Add(kind Kind, problem bool, text string) {
	if l == nil {
		return
	}
	l.change(func(f *logFile) {
		f.Events = append(f.Events, Event{time.Now().UTC().Truncate(time.Second), kind, text, problem})
		f.Events = f.Events[max(len(f.Events)-maxEvents, 0):]
	})
	wait.Signal(l.added)
}

// Added returns a channel that gets a value after Add. It is for one receiver.
func (l *Log) Added() <-chan struct{} { return l.added }

// All returns the events, the oldest first; none if l is nil.
func (l *Log) All() []Event {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.content.Events)
}

// Posted returns the JSON that SetPosted got last, also before a restart; nil if there is none.
func (l *Log) Posted() []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.content.Posted
}

// SetPosted stores beside the events what a webhook has been told about them, as JSON.
func (l *Log) SetPosted(data []byte) { l.change(func(f *logFile) { f.Posted = data }) }

// change calls mutate with mu held, and plans a write.
func (l *Log) change(mutate func(*logFile)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	mutate(&l.content)
	l.unsaved = true
	if l.timer == nil && !l.closed {
		l.timer = time.AfterFunc(max(saveDelay, l.writes.Reserve().Delay()), func() { l.saving.Run(l.save) })
	}
}

// save writes the file if something has changed. After an error, the next change or Close tries again.
func (l *Log) save() {
	l.mu.Lock()
	content, unsaved := l.content, l.unsaved // Add never changes an element
	l.timer, l.unsaved = nil, false
	l.mu.Unlock()
	if unsaved && damage.WriteSealed(l.path, content) != nil {
		l.mu.Lock()
		l.unsaved = true
		l.mu.Unlock()
	}
}
