package witness

import (
	"encoding/json"
	"net/http"
	"time"

	"limpet/internal/wait"
	"limpet/raftfsm/witness/link"
)

const (
	// testWriteTimeout is the time after which the disk counts as hanging.
	testWriteTimeout = 5 * time.Second
	// testWritePause limits the wear that a program on this machine can cause, since the port has no login.
	testWritePause = time.Second
	// boardTestTimeout covers the next ping of a board, and its test.
	boardTestTimeout = 26 * time.Second
)

// serveTestWrite answers with the status after a write to the disk. With ?boards, they write, too.
func (w *Witness) serveTestWrite(out http.ResponseWriter, r *http.Request) {
	hangs := wait.Sleep(w.startTestWrite(), testWriteTimeout)
	var results link.TestResults
	if !hangs && r.URL.Query().Has("boards") {
		// The usual deadline of the port is shorter than a test that fails.
		_ = http.NewResponseController(out).SetWriteDeadline(time.Now().Add(2 * boardTestTimeout))
		results = w.testBoards()
	}
	s := w.Status()
	s.TestWrite = results
	if hangs {
		s.DiskError = "a test write has not finished within " + testWriteTimeout.String()
	}
	writeJSON(out, http.StatusOK, s)
}

// startTestWrite returns a channel that is closed after a write. Concurrent callers share that write.
func (w *Witness) startTestWrite() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.testWrite != nil {
		return w.testWrite
	}
	w.testWrite = make(chan struct{})
	// Owner: the voter; ends when the disk answers.
	go func() {
		if wait.Sleep(w.links.ctx.Done(), testWritePause) {
			w.voter.testDisk()
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		close(w.testWrite)
		w.testWrite = nil
	}()
	return w.testWrite
}

// boardTest is a test write that the witness wants from a board. The first result ends it.
type boardTest struct {
	done    chan struct{}
	results link.TestResults // set before done is closed
}

// testBoards returns nil if no board has made the test. Concurrent callers share one.
func (w *Witness) testBoards() link.TestResults {
	connected, _ := w.links.state()
	if len(connected) == 0 {
		return nil
	}
	test := &boardTest{done: make(chan struct{})}
	for !w.boardTest.CompareAndSwap(nil, test) {
		if running := w.boardTest.Load(); running != nil {
			<-running.done
			return running.results
		}
	}
	wait.Sleep(test.done, boardTestTimeout)
	w.endBoardTest(test, nil)
	<-test.done
	return test.results
}

// endBoardTest does nothing if test is over: a late result is no evidence for the next one.
func (w *Witness) endBoardTest(test *boardTest, results []byte) {
	if test != nil && w.boardTest.CompareAndSwap(test, nil) {
		_ = json.Unmarshal(results, &test.results) // without results, the boards are untested
		close(test.done)
	}
}
