package cluster

import (
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"limpet/raftfsm"
)

// wireErrors has the errors of package raftfsm that stay the same from one member to another. The
// texts go over the wire.
var wireErrors = []struct {
	err  error
	text string
}{
	{raftfsm.ErrNotLeader, "limpet: not the leader"},
	{raftfsm.ErrNoLeader, "limpet: no leader"},
	{raftfsm.ErrLeaderChanged, "limpet: leader changed"},
	{raftfsm.ErrTooManyRequests, "limpet: too many requests"},
	{raftfsm.ErrLogFailed, "limpet: the log could not be written"},
	{raftfsm.ErrStopped, "limpet: stopped"},
}

func toWire(err error) error {
	for _, e := range wireErrors {
		if errors.Is(err, e.err) {
			return status.Error(codes.Aborted, e.text)
		}
	}
	return err
}

func fromWire(err error) error {
	if s, ok := status.FromError(err); ok && s.Code() == codes.Aborted {
		for _, e := range wireErrors {
			if s.Message() == e.text {
				return e.err
			}
		}
	}
	return err
}

// errorText returns the text of an error, without what gRPC adds to it.
func errorText(err error) string { return status.Convert(err).Message() }
