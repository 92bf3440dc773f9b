package ops

import (
	"limpet/internal/damage"
)

// WatchDamage adds the metrics of what the disk has changed or lost. Call it once.
func (m *Metrics) WatchDamage(h *damage.History) {
	m.addCounter("limpet_damage_found_total",
		"Times that this disk has corrupted or lost data. A restart keeps the count.",
		func() float64 { return float64(h.Summary().Found) })
	m.addCounter("limpet_damage_repaired_total", "How many of limpet_damage_found_total are repaired.",
		func() float64 { return float64(h.Summary().Repaired) })
	m.addGauge("limpet_damage_unrepaired", "Damage that is not repaired yet.",
		func() float64 { return float64(len(h.Summary().Unrepaired)) })
	m.addGauge("limpet_scrub_last_success_timestamp_seconds",
		"When the scrub last found all files intact; 0 if that has not happened since the start.",
		func() float64 { return float64(max(h.Summary().LastScrub.Unix(), 0)) })
}
