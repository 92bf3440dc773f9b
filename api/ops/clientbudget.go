package ops

import (
	"github.com/prometheus/client_golang/prometheus"

	"limpet/internal/memory"
)

// WatchBudget adds the metrics of the memory for clients. It returns a function that counts a refusal.
func (m *Metrics) WatchBudget(b *memory.Budget) (count func(reason string)) {
	for use, bytes := range map[string]func() int64{
		"requests": b.Requests.Used, "answers": b.Answers.Used, "connections": b.Used,
	} {
		m.Registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "limpet_client_memory_bytes", Help: "Memory that is reserved for clients, by its use.",
			ConstLabels: prometheus.Labels{"use": use},
		}, func() float64 { return float64(bytes()) }))
	}
	refusals := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "limpet_client_memory_refusals_total",
		Help: "Connections and calls of clients that were refused or ended for lack of memory.",
	}, []string{"reason"})
	m.Registry.MustRegister(refusals)
	for _, reason := range []string{memory.RefusedCall, memory.RefusedConnection} {
		refusals.WithLabelValues(reason) // so that an alert sees the first increase
	}
	return func(reason string) { refusals.WithLabelValues(reason).Inc() }
}
