package wait

import (
	"context"
	"net"
	"time"
)

const (
	// redialPause is the time between two attempts of an EagerDialer.
	redialPause = 300 * time.Millisecond
	// redialTimeout ends each attempt but the first before the kernel repeats its packet.
	redialTimeout = 900 * time.Millisecond
)

// EagerDialer begins further attempts while an address does not answer. So it succeeds soon after a link is back. The
// kernel alone repeats an attempt after one second, and may double that pause each time.
type EagerDialer struct {
	Dialer interface {
		DialContext(ctx context.Context, network, address string) (net.Conn, error)
	}
}

// DialContext is like that of net.Dialer.
func (d EagerDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	conns := make(chan net.Conn)
	attempt := func(limit context.Context) error {
		c, err := d.Dialer.DialContext(limit, network, address)
		if err != nil {
			return err
		}
		if !Send(ctx.Done(), conns, c) {
			_ = c.Close()
			return ctx.Err()
		}
		return nil
	}

	// Owner: this call, for all attempts; they end with ctx. Only the error of the first one counts.
	failed := make(chan error, 1)
	go func() {
		if err := attempt(ctx); err != nil {
			failed <- err
		}
	}()

	for {
		select {
		case c := <-conns:
			return c, nil
		case err := <-failed:
			return nil, err
		case <-time.After(redialPause):
			go func() {
				limit, stop := context.WithTimeout(ctx, redialTimeout)
				defer stop()
				_ = attempt(limit)
			}()
		}
	}
}
