package admin

import (
	"context"
	"encoding/json"
	"net/http"
	"time"
)

// TryTurn takes the cluster's turn to stop, for at most limit. If another voter has it, TryTurn returns its name.
func (a *Admin) TryTurn(ctx context.Context, limit time.Duration) (holder string, _ error) {
	return call[string](ctx, a, http.MethodPost, turnPath+"?limit="+limit.String(), nil)
}

// EndTurn ends the member's turn, if it has one.
func (a *Admin) EndTurn(ctx context.Context) error {
	_, err := call[string](ctx, a, http.MethodDelete, turnPath, nil)
	return err
}

func (a *Server) tryTurn(w http.ResponseWriter, r *http.Request) {
	limit, err := time.ParseDuration(r.URL.Query().Get("limit"))
	if err != nil || limit < time.Second {
		http.Error(w, "the limit of a turn must be at least a second", http.StatusBadRequest)
		return
	}

	holder, err := a.TryTurn(r.Context(), limit)
	answerTurn(w, holder, err)
}

func (a *Server) endTurn(w http.ResponseWriter, r *http.Request) {
	answerTurn(w, "", a.EndTurn(r.Context()))
}

func answerTurn(w http.ResponseWriter, holder string, err error) {
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	_ = json.NewEncoder(w).Encode(holder) // an error means that the client has gone
}
