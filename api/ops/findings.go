package ops

import (
	"github.com/prometheus/client_golang/prometheus"

	"limpet/internal/finding"
)

// findingMetrics exports a list of findings.
type findingMetrics struct {
	latest           func() *finding.List
	verdict, finding *prometheus.Desc
}

// WatchFindings adds the metrics of the findings. latest returns nil until there are any. Call it once.
func (m *Metrics) WatchFindings(latest func() *finding.List) {
	m.Registry.MustRegister(&findingMetrics{
		latest: latest,
		verdict: prometheus.NewDesc("limpet_verdict", "The verdict of limpet doctor as this member sees it, at most a "+
			"minute old: 0 healthy, 1 needs attention, 2 critical; -1 just after the start.", nil, nil),
		finding: prometheus.NewDesc("limpet_finding", "1 for each finding behind limpet_verdict. The level is ok, "+
			"note, warning or critical; member is empty for the whole cluster.",
			[]string{"id", "level", "member"}, nil),
	})
}

// Describe implements prometheus.Collector.
func (c *findingMetrics) Describe(out chan<- *prometheus.Desc) {
	out <- c.verdict
	out <- c.finding
}

// Collect implements prometheus.Collector.
func (c *findingMetrics) Collect(out chan<- prometheus.Metric) {
	list := c.latest()
	if list == nil {
		out <- prometheus.MustNewConstMetric(c.verdict, prometheus.GaugeValue, -1)
		return
	}
	out <- prometheus.MustNewConstMetric(c.verdict, prometheus.GaugeValue, float64(list.ExitStatus()))
	seen := make(map[[3]string]bool) // two equal series would fail the whole scrape
	for _, f := range *list {
		labels := [3]string{f.ID, string(f.Level), f.Member}
		metric, err := prometheus.NewConstMetric(c.finding, prometheus.GaugeValue, 1, labels[:]...)
		if err == nil && !seen[labels] {
			out <- metric
		}
		seen[labels] = true
	}
}
