package server

import (
	"limpet/internal/finding"
	"limpet/internal/memory"
)

// refusalMessages has the log message for each reason of memory.Budget.OnRefused.
var refusalMessages = map[string]string{
	memory.RefusedConnection: "refusing client connections for lack of memory",
	memory.RefusedCall:       "refusing client calls for lack of memory",
	memory.ClosedIdle:        "closing idle client connections for lack of memory",
	memory.EndedStalled:      "ending stalled client calls, since other calls need their memory",
}

// newBudget returns the memory for clients. It counts and logs what they lose for lack of it.
func (e *environment) newBudget() *memory.Budget {
	b := memory.NewBudget(e.cfg.Plan())
	b.HasFixedAnswers = e.cfg.AnswerBytes > 0
	count := e.metrics.WatchBudget(b)
	logged := new(finding.Notices)
	b.OnRefused = func(reason string) {
		count(reason)
		if logged.Add(reason, "") {
			if reason == memory.RefusedCall || reason == memory.RefusedConnection {
				e.log.RaiseBriefly(finding.ClientsRefused, refusalMessages[reason])
			}
			// Owner: the log; ends when it has taken the line. The caller must not wait for that.
			go e.log.Warn(refusalMessages[reason], "remedy", "check the clients, or give the member more memory")
		}
	}
	return b
}

// spareKeyBytes returns how much of this member's memory for keys is not in use. It is rounded down, so that
// the limits of clients rarely change.
func (r *replica) spareKeyBytes() int64 {
	planned := r.cfg.Plan().Keys
	spare := planned - r.keyMemory.Usage().Bytes
	return spare - spare%(planned/32)
}
