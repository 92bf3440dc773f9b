package cluster

import (
	"cmp"

	"limpet/internal/damage"
)

// DamageReport says what a member's disk has changed or lost, and what of that was repaired.
type DamageReport = damage.Report

// DamageWarnings returns a sentence for each member whose disk has changed or lost data.
func (r *Report) DamageWarnings() (out []string) {
	if len(r.Members) == 0 && r.Damage != nil {
		return []string{r.Damage.Text(r.Name)}
	}
	for _, m := range r.Members {
		if m.Damage != nil {
			out = append(out, m.Damage.Text(cmp.Or(m.Name, m.ID)))
		}
	}
	return out
}
