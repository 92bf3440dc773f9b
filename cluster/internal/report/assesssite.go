package report

import (
	"fmt"
	"slices"
	"strings"

	"limpet/internal/finding"
	"limpet/internal/site"
)

// AddSite adds the other clusters of the site to r, and their findings. flag is site.Settings.CommandFlag.
func AddSite(r *Report, sight *site.Sight, flag string) {
	own := &sight.Own
	r.OtherClusters = sight.Others
	if own.IsRehearsal {
		r.add(finding.Rehearsal.About(r.Name, r.Name+" is a rehearsal of a restore. The real cluster ignores it."))
	}
	if own.YieldsTo != 0 {
		r.addSuperseded(sight, flag)
		return
	}
	for i := range sight.Others {
		other := &sight.Others[i]
		there := fmt.Sprintf("cluster %s, on %s", other.ID, other.Names())
		switch {
		case other.HasLeader:
			text := fmt.Sprintf("Split brain: this site also has %s, which accepts writes. %s", there,
				own.Compare(other))
			f := finding.SplitBrain.Run(other.RejoinCommand() + flag).New(strings.TrimSpace(text))
			f.Remedy = fmt.Sprintf("If you want both clusters, give each its own --cluster-name. To keep this "+
				"cluster, run %s on %s. To keep the other cluster, run this on each node of this cluster:",
				own.RejoinCommand(), other.Names())
			r.add(f)
		case own.HasLeader:
			text := fmt.Sprintf("This site also has %s, which does not accept writes. %s", there, own.Compare(other))
			r.add(finding.StrayMember.Run(own.RejoinCommand()).New(strings.TrimSpace(text)))
		}
	}
}

func (r *Report) addSuperseded(sight *site.Sight, flag string) {
	own, rival := &sight.Own, &site.Cluster{ID: sight.Own.YieldsTo}
	where := "which does not answer now"
	if i := slices.IndexFunc(sight.Others, func(c site.Cluster) bool { return c.ID == rival.ID }); i >= 0 {
		rival = &sight.Others[i]
		where = "on " + rival.Names()
	}
	text := fmt.Sprintf("%s does not serve clients, since its cluster was replaced by cluster %s, %s. %s",
		r.Name, rival.ID, where, own.Compare(rival))
	f := finding.Superseded.Run(rival.RejoinCommand()+flag).About(r.Name, strings.TrimSpace(text))
	f.Remedy = fmt.Sprintf("If you want both clusters, give each its own --cluster-name. To keep only the data of "+
		"%s, run %s on each node of that cluster; if those nodes are permanently lost, "+
		"run limpet member keep%s here. To set this member's data aside and join that cluster:",
		r.Name, own.RejoinCommand(), flag)
	r.add(f)
}

// isInOtherCluster reports whether a board with this name has answered with the data of another cluster.
func (r *Report) isInOtherCluster(name string) bool {
	hasIt := func(c site.Cluster) bool { return slices.Contains(c.Members.Names(), name) }
	return slices.ContainsFunc(r.OtherClusters, hasIt)
}
