package ops

// Witness is what a member knows about the witness of its cluster. The metrics explain the fields.
type Witness struct {
	Expected, Up, OnlyCopy bool
	Damaged                bool
	LogBytes, MaxLogBytes  int64
}

// WatchWitness adds the metrics of the witness. Call it once.
func (m *Metrics) WatchWitness(state func() Witness) {
	for _, g := range []scrapedMetric{
		{"expected", "1 if the cluster has a witness, or with --expect-witness.", func() float64 { return boolToFloat(state().Expected) }},
		{"up", "1 if the witness has a vote, answers this member, and its disk works.", func() float64 { return boolToFloat(state().Up) }},
		{"only_copy", "1 if the witness has dropped entries that a node lacks.",
			func() float64 { return boolToFloat(state().OnlyCopy) }},
		{"damaged", "1 if the witness's disk has corrupted or lost data.", func() float64 {
			return boolToFloat(state().Damaged)
		}},
		{"log_bytes", "Size of the witness's log.", func() float64 { return float64(state().LogBytes) }},
		{"max_log_bytes", "Size limit of the witness's log; 0 while it does not answer.",
			func() float64 { return float64(state().MaxLogBytes) }},
	} {
		m.addGauge("limpet_witness_"+g.name, g.help, g.value)
	}
}
