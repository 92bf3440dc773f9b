package console

import (
	"slices"
	"time"

	"limpet/cluster"
	"limpet/internal/finding"
)

// tile answers one question at a glance. Its level is that of the findings, which have the rest.
type tile struct {
	ID, Title, Value, Detail string
	Level                    finding.Level
}

// levelOf returns the level of the worst finding that selects accepts; a note if there is none.
func levelOf(r *cluster.Report, selects func(finding.Finding) bool) finding.Level {
	if i := slices.IndexFunc(r.Findings, selects); i >= 0 { // the worst is first
		return r.Findings[i].Level
	}
	return finding.Note
}

func lossTile(r *cluster.Report) tile {
	t := tile{ID: "loss", Title: "Tolerates a failure", Value: "No", Detail: "one more failure stops writes"}
	t.Level = levelOf(r, func(f finding.Finding) bool { return f.Topic == finding.Quorum })
	switch {
	case r.Leader == "":
		t.Detail = "there is no leader"
	case r.Spare > 0:
		t.Value, t.Detail = "Yes", pluralText(r.Spare, "member", "members")+" may fail"
	}
	return t
}

func backupTile(r *cluster.Report) tile {
	t := tile{ID: "backup", Title: "Backup", Value: "None", Detail: "no continuous backup"}
	t.Level = levelOf(r, func(f finding.Finding) bool { return f.Topic == finding.Backup })
	m := r.ShippingMember()
	if m == nil && r.Backup == nil {
		return t
	}
	t.Value, t.Detail = "Not running", "no member uploads it"
	if m == nil || !m.Backup.Shipping {
		return t
	}
	t.Detail = "uploaded by " + m.Name
	switch b := m.Backup; {
	case b.Error != "":
		t.Value = "Failing"
	case b.LagMs == 0:
		t.Value = "Up to date"
	case b.Revision == 0:
		t.Value = "Not complete"
	default:
		t.Value = secondsText(float64(b.LagMs)/1e3) + " behind"
	}
	if t.Level == finding.Note && slices.ContainsFunc(r.Findings, finding.BackupCurrent.Matches) {
		t.Level = finding.OK // a note, such as one about encryption, does not question it
	}
	return t
}

// cardTile shows the board whose card wears out first.
func cardTile(r *cluster.Report) tile {
	t := tile{ID: "card", Title: "Card lifetime", Value: "Not known", Detail: "no device is measured"}
	t.Level = levelOf(r, func(f finding.Finding) bool {
		return finding.CardLife.Matches(f) || finding.CardWear.Matches(f) || finding.CardWorn.Matches(f)
	})
	var worst *cluster.Health
	for _, m := range r.Members {
		h := m.Health
		if h == nil || h.Card == nil || worst != nil && worst.CardDays <= h.CardDays {
			continue
		}
		worst, t.Value, t.Detail = h, h.CardLife, h.Card.String()+" in "+m.Name
		if h.WearSeconds < time.Hour.Seconds() || !h.Card.HasRunForADay() {
			t.Detail += "; an early estimate"
		}
	}
	return t
}
