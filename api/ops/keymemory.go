package ops

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"limpet/internal/member/keymemory"
)

// keyMemoryMetrics has the memory of the keys and its limit. Their label is the name of the smallest member.
type keyMemoryMetrics struct {
	usage        func() keymemory.Usage
	bytes, limit *prometheus.Desc
}

// WatchKeyMemory registers the metrics of the memory for keys.
func (m *Metrics) WatchKeyMemory(usage func() keymemory.Usage) {
	labels := []string{"smallest"}
	m.Registry.MustRegister(&keyMemoryMetrics{
		usage: usage,
		bytes: prometheus.NewDesc("limpet_key_memory_bytes",
			"Memory that keys, older versions, leases, users and v2 keys need.", labels, nil),
		limit: prometheus.NewDesc("limpet_key_memory_limit_bytes",
			"Memory that the smallest member has for keys; beyond it, new keys are refused.", labels, nil),
	})
}

// Describe implements prometheus.Collector.
func (k *keyMemoryMetrics) Describe(out chan<- *prometheus.Desc) {
	out <- k.bytes
	out <- k.limit
}

// Collect implements prometheus.Collector.
func (k *keyMemoryMetrics) Collect(out chan<- prometheus.Metric) {
	u := k.usage()
	name := strings.ToValidUTF8(u.Name, "?")
	out <- prometheus.MustNewConstMetric(k.bytes, prometheus.GaugeValue, float64(u.Bytes), name)
	out <- prometheus.MustNewConstMetric(k.limit, prometheus.GaugeValue, float64(u.Limit), name)
}
