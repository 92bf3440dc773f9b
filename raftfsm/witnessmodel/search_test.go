package witnessmodel

import (
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
)

// search visits all states of a model breadth-first, so a counterexample is as short as possible.
//
// To save memory, it keeps a 64-bit hash of each visited state. With a million states, two have the same hash
// in less than one of ten million runs. Each run has a new seed.
type search struct {
	model
	seed      maphash.Seed
	parents   map[uint64]uint64 // the state from which each state was first reached
	recovered map[uint64]bool   // results of afterTimeouts that were checked
}

// explore returns the number of visited states, and the first violation with its trace.
func explore(m model) (int, error) {
	x := search{m, maphash.MakeSeed(), map[uint64]uint64{}, map[uint64]bool{}}
	x.parents[x.hash(m.start())] = 0
	var steps []step
	for queue := []state{m.start()}; len(queue) > 0; queue = queue[1:] {
		from := &queue[0]
		parent := x.hash(*from)
		steps = m.steps(steps[:0], from)
		for _, st := range steps {
			s := *from
			m.apply(&s, st)
			if s == *from {
				continue
			}
			hash := x.hash(s)
			if _, seen := x.parents[hash]; seen {
				continue
			}
			x.parents[hash] = parent
			if err := x.check(&s); err != nil {
				return len(x.parents), fmt.Errorf("%w\n%s", err, x.trace(hash))
			}
			queue = append(queue, s)
		}
	}
	return len(x.parents), nil
}

func (m *model) start() state {
	if !m.elected {
		return state{}
	}
	r := recovery{model: model{boards: m.boards, terms: 1}}
	r.take(1, ^group(0), campaign, requestVote, win)
	return r.state
}

func (x *search) hash(s state) uint64 {
	x.normalize(&s)
	return maphash.Comparable(x.seed, s)
}

func (x *search) check(s *state) error {
	if err := x.checkSafety(s); err != nil {
		return err
	}
	idle := x.afterTimeouts(*s)
	hash := x.hash(idle)
	if x.recovered[hash] {
		return nil
	}
	x.recovered[hash] = true
	return x.checkProgress(&idle)
}

// trace replays the steps that lead to a state. Each line has a step and the members after it. A log is
// shown as the terms of its entries.
func (x *search) trace(end uint64) string {
	var path []uint64
	for hash := end; x.parents[hash] != 0; hash = x.parents[hash] {
		path = append(path, hash)
	}
	var text strings.Builder
	s := x.start()
	for _, hash := range slices.Backward(path) {
		steps := x.steps(nil, &s)
		st := steps[slices.IndexFunc(steps, func(st step) bool {
			next := s
			x.apply(&next, st)
			return x.hash(next) == hash
		})]
		x.apply(&s, st)
		fmt.Fprintf(&text, "%-28v", st)
		for i := range x.size() {
			fmt.Fprintf(&text, " | %v %v", i, s.members[i])
		}
		text.WriteByte('\n')
	}
	return text.String()
}
