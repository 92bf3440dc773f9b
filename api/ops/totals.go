package ops

import (
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// Totals are a few counters since the start, for the charts of the console.
type Totals struct {
	Writes           float64 // puts and deletions that this member has applied
	Reads            float64
	LogSyncs, Ranges Timing
}

// Timing is how often something was done, and how long that took in all.
type Timing struct{ Count, Seconds float64 }

// Totals reads them without gathering the whole registry.
func (m *Metrics) Totals() Totals {
	read := func(metric any) *dto.Metric {
		out := new(dto.Metric)
		_ = metric.(prometheus.Metric).Write(out) // counters and histograms return no error
		return out
	}
	timing := func(metric any) Timing {
		h := read(metric).GetHistogram()
		return Timing{float64(h.GetSampleCount()), h.GetSampleSum()}
	}
	return Totals{float64(m.puts.Load() + m.deletes.Load()), read(m.API.Ranges).GetCounter().GetValue(), timing(m.WALSync), timing(m.API.RequestTook)}
}
