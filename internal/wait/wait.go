// Package wait answers: how does a goroutine wait for a time or a connection until it is stopped, and how is it woken?
// The argument done is a channel that is closed to stop it, such as ctx.Done().
package wait

import (
	"errors"
	"net"
	"time"
)

// Sleep waits for d. It returns false if done is closed before.
func Sleep(done <-chan struct{}, d time.Duration) bool { return For(done, time.After(d)) }

// SleepOrWake is Sleep, but a signal on wake ends it early.
func SleepOrWake(done, wake <-chan struct{}, d time.Duration) bool {
	select {
	case <-done:
		return false
	case <-wake:
	case <-time.After(d):
	}
	return true
}

// UntilTick returns the time until the clock next shows a multiple of period. Loops that sleep so long wake together.
// That saves energy, since waking an idle process costs more than their work.
func UntilTick(period time.Duration) time.Duration {
	now := time.Now()
	left := now.Truncate(period).Add(period).Sub(now)
	if left < period/10 { // the previous tick may have come a little early, if the clock is being adjusted
		left += period
	}
	return left
}

// Tick sleeps for UntilTick(period). It returns false if done is closed before.
func Tick(done <-chan struct{}, period time.Duration) bool { return Sleep(done, UntilTick(period)) }

// For waits for a value from c, such as the next tick. It returns false if done is closed before.
func For[T any](done <-chan struct{}, c <-chan T) bool {
	select {
	case <-done:
		return false
	case <-c:
		return true
	}
}

// Send waits until it can send v on c, for example to take a semaphore. It returns false if done is closed before.
func Send[T any](done <-chan struct{}, c chan<- T, v T) bool {
	select {
	case <-done:
		return false
	case c <- v:
		return true
	}
}

// Signal wakes the goroutine that receives from c, which has room for one signal. It never blocks.
func Signal(c chan<- struct{}) { TrySend(c, struct{}{}) }

// TrySend sends v on c unless that would block, and reports whether it has sent it.
func TrySend[T any](c chan<- T, v T) bool {
	select {
	case c <- v:
		return true
	default:
		return false
	}
}

// IsClosed reports whether c is closed. Nothing may be sent on c.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Accept passes each connection of l to handle, which must not block. To end it, close done and then l: it returns nil.
// It pauses after an error, since the process may be out of file descriptors for a moment. It returns the error instead
// if l is closed, or if retry returns false. retry may be nil.
func Accept(
	done <-chan struct{}, l net.Listener, pause time.Duration, retry func(error) bool, handle func(net.Conn),
) error {
	for {
		c, err := l.Accept()
		switch {
		case err == nil:
			handle(c)
		case IsClosed(done):
			return nil
		case errors.Is(err, net.ErrClosed), retry != nil && !retry(err):
			return err
		case !Sleep(done, pause):
			return nil
		}
	}
}
