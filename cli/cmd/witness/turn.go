package witness

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/urfave/cli/v2"

	"limpet/cli/canstop"
	"limpet/cli/program"
	"limpet/raftfsm/witness/link"
)

// voter implements canstop.Voter for the witness with this status address.
type voter string

// Votes implements canstop.Voter.
func (v voter) Votes(context.Context) canstop.Votes {
	s, err := fetchWitnessStatus(http.MethodGet, string(v), "")
	if err != nil {
		return canstop.Votes{}
	}
	return witnessVotes(s)
}

// TryTurn implements canstop.Voter.
func (v voter) TryTurn(_ context.Context, limit time.Duration) (holder string, _ error) {
	resp, err := callWitness(http.MethodPost, string(v), "/turn", "limit="+limit.String())
	if err != nil {
		return "", err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return "", errors.New(resp.Status)
	}

	var result link.TurnResult
	err = json.NewDecoder(io.LimitReader(resp.Body, maxAnswer)).Decode(&result)
	return result.Holder, err
}

// EndTurn implements canstop.Voter.
func (v voter) EndTurn(context.Context) {
	if resp, err := callWitness(http.MethodDelete, string(v), "/turn", ""); err == nil {
		_ = resp.Body.Close()
	}
}

// Before implements canstop.Voter. The witness goes last.
func (v voter) Before(context.Context) (names []string) {
	s, err := fetchWitnessStatus(http.MethodPost, string(v), "boards")
	if err != nil || s.TestWrite[link.AllUpgraded] != "" {
		return nil
	}

	for _, board := range s.Boards {
		names = append(names, board.Name)
	}
	return names
}

// EndTurn is the fact end-turn for a witness.
func EndTurn(c *cli.Context, _ string, flags []string) (any, error) {
	return program.WithFlags(c, witnessCanStopCommand(), flags, func(c *cli.Context) (string, error) {
		address, err := statusAddress(c)
		if err == nil {
			voter(address).EndTurn(c.Context)
		}
		return "", err
	})
}
