package localnet

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"syscall"
	"time"
)

const (
	// InContact stands in place of a reason if another member has answered within ContactTime. Members send it to each
	// other, so it must not change.
	InContact = "ok"
	// ContactTime is a little longer than the pause between two probes of a member.
	ContactTime = 12 * time.Second

	// NoRoute and TimedOut are results of Explain. They may alternate for a machine on the LAN that is off.
	NoRoute  = "no route to that address"
	TimedOut = "no answer before the timeout"
)

// Explain returns in words why a dial, or the handshake after it, has failed. The text stays the same from one attempt
// to the next. It is empty if the cause is not one of the network.
func Explain(err error) string {
	dns, isLookup := errors.AsType[*net.DNSError](err)
	op, isOp := errors.AsType[*net.OpError](err)
	switch {
	case NeedsMDNS(err):
		return NoMDNS
	case isLookup && dns.IsNotFound:
		return "there is no such host"
	case isLookup:
		return "the name could not be looked up in DNS"
	case errors.Is(err, ErrOutsideLimit):
		return ErrOutsideLimit.Error()
	case errors.Is(err, syscall.ECONNREFUSED):
		return "nothing listens there"
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		return NoRoute
	case isOp && op.Op == "dial" && op.Timeout():
		return TimedOut
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		return "the handshake stalls, so the process hangs or the MTU of the path is too small"
	}
	return ""
}

// Steady returns a text with results of Explain in a form for comparisons. Reasons that alternate are equal in it.
func Steady(text string) string { return strings.ReplaceAll(text, NoRoute, TimedOut) }
