package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"syscall"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// repeatedMessages are the warnings and errors that raft repeats while a member is unreachable.
// Package cluster, or the transport, logs such an event once.
var repeatedMessages = map[string]bool{
	"failed to appendEntries to": true, "failed to heartbeat to": true, "failed to contact": true,
	"failed to make requestVote RPC": true, "failed to make requestPreVote RPC": true,
	"appendEntries rejected, sending older logs": true, "failed to contact quorum of nodes, stepping down": false,
	"Election timeout reached, restarting election": true, "no known peers, aborting election": true,
	"failed to get log": true, "failed to get previous log": true, "previous log term mis-match": true,
	"failed to install snapshot": true, "failed to send snapshot to": true,
}

// expectedMessages are warnings and errors that raft logs at each planned change of leader, and
// when it refuses a vote. They need no action.
var expectedMessages = map[string]bool{
	"peer has newer term, stopping replication": true, "new leader elected, stepping down": true,
	"rejecting vote request since we have a leader": true, "rejecting pre-vote request since we have a leader": true,
	"rejecting vote request since our last term is greater": true, "rejecting pre-vote request since our last term is greater": true,
	"rejecting vote request since our last index is greater": true, "rejecting pre-vote request since our last index is greater": true,
}

// firstElection reports whether raft starts an election without having lost a leader: it has seen
// none since its start, or since the last election began.
func firstElection(msg string, args []any) bool {
	return msg == "heartbeat timeout reached, starting election" && slices.Contains(args, any(raft.ServerID("")))
}

// NewRaftLogger returns a logger for raft that writes to log. raft's info lines do not help
// operators, so they become debug lines.
func NewRaftLogger(log *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Output: io.Discard, Level: hclog.Debug})
	l.RegisterSink(raftSink{log})
	return l
}

type raftSink struct{ log *slog.Logger }

// isShutdownError reports whether the argument of a log line is an error that only says that this
// member stops, or that it or another one has closed a connection.
func isShutdownError(arg any) bool {
	err, ok := arg.(error)
	return ok && (errors.Is(err, raft.ErrTransportShutdown) || errors.Is(err, net.ErrClosed) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE))
}

// Accept implements hclog.SinkAdapter.
func (s raftSink) Accept(_ string, level hclog.Level, msg string, args ...any) {
	to := slog.LevelDebug
	switch {
	case repeatedMessages[msg], slices.ContainsFunc(args, isShutdownError):
	case expectedMessages[msg], firstElection(msg, args):
		to = slog.LevelInfo
	case level == hclog.Warn:
		to = slog.LevelWarn
	case level == hclog.Error:
		to = slog.LevelError
	}
	if !s.log.Enabled(context.Background(), to) {
		return
	}
	for i, a := range args {
		if f, ok := a.(hclog.Format); ok && len(f) > 0 {
			args[i] = fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
		}
	}
	s.log.Log(context.Background(), to, "raft: "+msg, args...)
}
