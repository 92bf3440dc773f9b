package turn

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"limpet/raftfsm/txn"
)

// slowLeases takes a random time before and after each call takes effect. Some calls lose their answer.
type slowLeases struct {
	mu     sync.Mutex
	random *rand.Rand
	ids    map[int64]bool
}

func (l *slowLeases) call(effect func()) (err error) {
	l.mu.Lock()
	before, after := l.random.IntN(100), l.random.IntN(100)
	if l.random.IntN(10) == 0 {
		err = errors.New("timeout")
	}
	l.mu.Unlock()

	time.Sleep(time.Duration(before) * time.Millisecond)
	l.mu.Lock()
	effect()
	l.mu.Unlock()
	time.Sleep(time.Duration(after) * time.Millisecond)
	return err
}

func (l *slowLeases) Has(_ context.Context, id int64) (has bool, _ error) {
	if err := l.call(func() { has = l.ids[id] }); err != nil {
		return false, err
	}
	return has, nil
}

func (l *slowLeases) Grant(_ context.Context, id, _ int64) error {
	return l.call(func() { l.ids[id] = true })
}

func (l *slowLeases) Revoke(_ context.Context, id int64) error {
	return l.call(func() { delete(l.ids, id) })
}

func TestOneVoterHasTheTurn(t *testing.T) {
	var members []*txn.Member
	for id := range uint64(5) {
		members = append(members, &txn.Member{ID: id + 1, Name: fmt.Sprint("m", id)})
	}

	for seed := range uint64(200) {
		synctest.Test(t, func(t *testing.T) {
			const removed = 99
			leases := &slowLeases{random: rand.New(rand.NewPCG(seed, 0)), ids: map[int64]bool{LeaseID(removed): true}}
			var stopped sync.Mutex
			var wg sync.WaitGroup
			for _, m := range members {
				wg.Go(func() {
					pauses := rand.New(rand.NewPCG(seed, m.ID))
					for {
						holder, err := Try(t.Context(), leases, members, m.ID, time.Minute)
						if err == nil && holder == "" {
							break
						}
						time.Sleep(time.Duration(pauses.IntN(1000)) * time.Millisecond)
					}

					if stopped.TryLock() {
						time.Sleep(5 * time.Second)
						stopped.Unlock()
					} else {
						t.Errorf("seed %d: %s has the turn together with another voter", seed, m.Name)
					}
					for End(t.Context(), leases, m.ID) != nil {
						time.Sleep(time.Second)
					}
				})
			}
			wg.Wait()

			if len(leases.ids) != 1 {
				t.Errorf("seed %d: got the leases %v, want only that of the removed member", seed, leases.ids)
			}
		})
	}
}
