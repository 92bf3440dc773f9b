package api

import (
	"context"

	"google.golang.org/grpc/mem"

	"limpet/internal/memory"
)

// freeMessageBytes is the size up to which the message of a stream counts as memory of the stream itself.
const freeMessageBytes = 4 << 10

// holderOf returns the context that has the memory.Holder of a call: for the gateway, that of the HTTP request.
func (s *answerMemory) holderOf(call context.Context) (_ context.Context, isJSON bool) {
	if request := s.requests.of(call); request != nil {
		return request.ctx, true
	}
	return call, false
}

// messageMemory returns an empty hold for a message, and how many bytes it needs.
func (s *answerMemory) messageMemory(call context.Context, size int64) (hold *memory.Hold, cost int64) {
	holder, isJSON := s.holderOf(call)
	hold = s.cfg.Memory.Answers.HoldFor(holder)
	switch {
	case size <= freeMessageBytes:
		return hold, 0
	case isJSON:
		return hold, jsonWeight * size
	}
	return hold, size
}

// heldMessage is an encoded message that holds memory until it is sent.
type heldMessage struct {
	data []byte
	hold *memory.Hold
	cost int64
}

func (m *heldMessage) buffers() mem.BufferSlice {
	if m.cost == 0 { // gRPC does not call Put for small buffers
		return mem.BufferSlice{mem.SliceBuffer(m.data)}
	}
	p := (&piece{data: m.data}).charge(m.hold, m.cost)
	return mem.BufferSlice{mem.NewBuffer(&p.data, p)}
}

// Watchers leave requestRoom bytes of the share of their connection free.
const requestRoom = 256 << 10

// watcherMemory gives watchers memory from the share of their connection. It implements watch.Memory.
type watcherMemory struct {
	budget *memory.Budget
	client *memory.Client
}

func (s *answerMemory) watcherMemory(call context.Context) watcherMemory {
	holder, _ := s.holderOf(call)
	m := watcherMemory{s.cfg.Memory, s.cfg.Memory.Answers.HoldFor(holder).Client}
	if m.client == nil {
		m.client = m.budget.NewClient()
	}
	return m
}

// TryTake implements watch.Memory. It leaves room for the requests of the stream, which would otherwise be ended.
func (m watcherMemory) TryTake(n int64) bool {
	if m.budget.HasRoomToStay() && m.client.TryTakeLeaving(n, requestRoom) {
		return true
	}
	m.budget.OnRefused(memory.RefusedCall)
	return false
}

// Give implements watch.Memory.
func (m watcherMemory) Give(n int64) { m.client.Add(-n) }
