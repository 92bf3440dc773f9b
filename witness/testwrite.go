package witness

import (
	"net"
	"net/http"
	"time"

	"limpet/internal/wait"
)

const (
	// testWriteTimeout is the time after which the disk counts as hanging.
	testWriteTimeout = 5 * time.Second
	// testWritePause limits the wear that a program on this machine can cause, since the port has no login.
	testWritePause = time.Second
)

// serveTestWrite answers with the status after a write to the disk. Only this machine may ask.
func (w *Witness) serveTestWrite(out http.ResponseWriter, r *http.Request) {
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	from := net.ParseIP(host)
	here, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if !from.IsLoopback() && (here == nil || !here.IP.Equal(from)) {
		http.Error(out, "limpet: ask on the machine of the witness", http.StatusForbidden)
		return
	}
	hangs := wait.Sleep(w.startTestWrite(), testWriteTimeout)
	s := w.Status()
	if hangs {
		s.DiskError = "a test write has not ended within " + testWriteTimeout.String()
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
