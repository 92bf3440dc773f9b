package witness

import (
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"limpet/raftfsm/witness/link"
)

// turnTimeout covers the next ping of the leader, and its attempt to take the turn.
const turnTimeout = 15 * time.Second

// turnState has the witness's part of package turn. It is only in memory, so a restart ends the turn.
type turnState struct {
	mu      sync.Mutex
	request *turnRequest // nil if no command waits
	hasTurn bool
}

// turnRequest is one attempt to take the turn. The first result ends it.
type turnRequest struct {
	limit  time.Duration
	result chan link.TurnResult // holds one
}

// replace ends the turn, and any earlier request. r may be nil.
func (t *turnState) replace(r *turnRequest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.request, t.hasTurn = r, false
}

// wish returns the answer for the leader, and the request to which its result will belong.
func (t *turnState) wish() (link.TurnWish, *turnRequest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.request == nil {
		return link.TurnWish{HasTurn: t.hasTurn}, nil
	}
	return link.TurnWish{Limit: t.request.limit}, t.request
}

// finish ends r with a link.TurnResult in JSON, or without a result. It does nothing if r is over.
func (t *turnState) finish(r *turnRequest, data []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r == nil || r != t.request {
		return
	}

	t.request = nil
	var result link.TurnResult
	if json.Unmarshal(data, &result) == nil {
		t.hasTurn = result.Holder == ""
		r.result <- result
	}
}

// serveTry has the leader try to take the turn, for the duration in ?limit. It answers with a link.TurnResult.
func (t *turnState) serveTry(out http.ResponseWriter, r *http.Request) {
	limit, err := time.ParseDuration(r.URL.Query().Get("limit"))
	if err != nil || limit < time.Second || limit > link.MaxTurn {
		http.Error(out, "limpet: limit must be a duration from 1s to "+link.MaxTurn.String(), http.StatusBadRequest)
		return
	}

	request := &turnRequest{limit: limit, result: make(chan link.TurnResult, 1)}
	t.replace(request)
	defer t.finish(request, nil)

	_ = http.NewResponseController(out).SetWriteDeadline(time.Now().Add(2 * turnTimeout)) // the usual one is shorter
	select {
	case result := <-request.result:
		writeJSON(out, http.StatusOK, result)
	case <-time.After(turnTimeout):
		http.Error(out, "limpet: no leader has answered", http.StatusServiceUnavailable)
	case <-r.Context().Done():
	}
}

func (t *turnState) serveEnd(http.ResponseWriter, *http.Request) { t.replace(nil) }
