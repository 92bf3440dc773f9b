package server

import (
	"cmp"

	"limpet/internal/memory"
)

// plan returns how the member divides its memory.
func (c Config) plan() memory.Plan {
	p := memory.PlanFor(cmp.Or(c.MemoryBytes, memory.Limit()))
	p.Answers = cmp.Or(c.AnswerBytes, p.Answers)
	return p
}
