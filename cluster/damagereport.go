package cluster

import (
	"cmp"

	"limpet/internal/damage"
)

// DamageReport says what a member's disk has changed or lost, and what of that was repaired.
type DamageReport = damage.Report

// DamageWarnings returns a sentence for each member whose disk has changed or lost data, or that keeps writes
// which the cluster has lost.
func (r *Report) DamageWarnings() (out []string) {
	if len(r.Members) == 0 && r.Damage != nil {
		return []string{r.Damage.Text(r.Name)}
	}
	for _, m := range r.Members {
		if m.Damage != nil {
			out = append(out, m.Damage.Text(cmp.Or(m.Name, m.ID)))
		}
		if m.HasLostWrites && m.Name != r.Name { // that member has a notice with the details
			out = append(out, "the cluster has lost acknowledged writes: run limpet status on "+cmp.Or(m.Name, m.ID))
		}
	}
	return out
}
