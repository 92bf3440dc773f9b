package server

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"limpet/api/ops"
	"limpet/cluster"
	"limpet/server/datadir"
	"limpet/txn"
	"limpet/witness/link"
)

// witnessAddress returns WitnessAddress as host:port; empty if there is none.
func (c *Config) witnessAddress() (string, error) {
	if c.WitnessAddress == "" {
		return "", nil
	}
	address, err := link.Address(c.WitnessAddress, link.WitnessPort)
	if err != nil {
		return "", fmt.Errorf("--witness-address: %w", err)
	}
	return address, nil
}

// checkWitness returns an error if the settings ask for a witness that could not join. It needs readTokens.
func (c *startConfig) checkWitness() error {
	if (c.ExpectWitness || c.WitnessAddress != "") && c.tokens == nil {
		return errors.New("a cluster with a witness needs a token: make one with limpet token generate, and give it to all boards as LIMPET_TOKEN or with --token-file")
	}
	return nil
}

func (p *peering) witnessMetrics() ops.Witness {
	w := p.local.WitnessState()
	return ops.Witness{
		Expected: w.Expected, Up: w.Up, OnlyCopy: w.Overflowed, Damaged: w.Damaged,
		LogBytes: w.LogBytes, MaxLogBytes: w.MaxLogBytes,
	}
}

// addWitness asks the witness, after the boards.
func (s *Survey) addWitness(ctx context.Context, local *cluster.Local, m *txn.Member, voter bool) {
	w := Survivor{ID: datadir.FormatID(m.ID), Name: m.Name, Address: strings.Join(m.PeerURLs, ","), Voter: voter, Witness: true}
	if outline, hasLeader := local.AskWitness(ctx, m); outline != nil {
		base, end, best := outline[:1].End(), outline.End(), s.Best()
		w.Answers, w.Leader, w.Term, w.Index = true, hasLeader, end.Term, end.Index
		w.TooFarAhead = base.After(link.Position{Index: best.Index, Term: best.Term})
	}
	s.Members = append(s.Members, w)
}
