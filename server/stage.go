package server

import "sync/atomic"

// Doing shows what a member does while it starts. The zero value is ready to use, and its methods may be called
// concurrently.
type Doing struct{ current atomic.Pointer[func() string] }

// String returns what the member is doing, in words. It is empty before and after the start.
func (d *Doing) String() string {
	if f := d.current.Load(); f != nil {
		return (*f)()
	}
	return ""
}

func (d *Doing) set(f func() string) {
	if d != nil {
		d.current.Store(&f)
	}
}

// setStage shows a stage of the start, or what the member waits for in it. p is nil in the first stages.
func (d *Doing) setStage(stage string, p *peering) {
	d.set(func() string {
		if p != nil {
			if what := p.local.WaitingFor(); what != "" {
				return "waiting: " + what
			}
		}
		return stage
	})
}
