// Package peercall answers: how does a member ask several others the same question?
package peercall

import (
	"context"
	"encoding/json"
	"errors"

	"google.golang.org/protobuf/types/known/wrapperspb"

	"limpet/cluster"
	"limpet/internal/wait"
	"limpet/server/datadir"
	"limpet/server/internal/notify"
)

// ErrInNoCluster is the answer of a member that cannot answer before it is in a cluster.
var ErrInNoCluster = errors.New("this member is not in a cluster yet")

// AskBoards calls a method of the peer port that returns JSON. It returns the answers that arrive, by member ID.
func AskBoards[T any](ctx context.Context, local *cluster.Local, ids []string, method string) map[string]*T {
	ctx, cancel := context.WithTimeout(ctx, notify.AskTimeout)
	defer cancel()

	answers := wait.All(ids, func(id string) *T {
		answer, result := new(wrapperspb.BytesValue), new(T)
		err := local.Call(ctx, datadir.ParseID(id), method, wrapperspb.Bytes(nil), answer)
		if err != nil || json.Unmarshal(answer.Value, result) != nil {
			return nil
		}
		return result
	})

	byID := make(map[string]*T)
	for i, answer := range answers {
		if answer != nil {
			byID[ids[i]] = answer
		}
	}
	return byID
}
