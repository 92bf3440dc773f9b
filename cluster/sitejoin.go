package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"limpet/internal/localnet"
	"limpet/internal/site"
)

// joinSite is the attempt of an empty member that is not told to join. It joins the cluster of its site if there is
// one. Otherwise it begins a cluster alone, unless this machine has been one of several.
func (b *bootstrapper) joinSite(ctx context.Context) (*Start, error) {
	self, note := b.self.Identity(), *b.self.note.Load()
	seen := b.self.withOwnName(b.site.describeAll(ctx))
	found := b.joinable(&seen)
	goesFirst := func(d *Description) bool {
		hasBegun := d.Cluster != 0 && self.Cluster == 0
		return d.Site.WouldFound && (hasBegun || d.ID < self.Member)
	}
	switch {
	case ctx.Err() != nil:
	case len(found) > 0:
		if note.Boards == 0 { // the cluster may be switched off before this member has joined it
			peers := note.Peers.With(found[0].Name, found[0].route.Address)
			b.self.saveNote(site.Note{Cluster: site.ID(found[0].Cluster), Peers: peers, Boards: 2})
		}
		return b.joinCluster(ctx, found)
	case b.self.wasOneOfMore() && b.formation.withoutMissing.Swap(false):
		b.self.saveNote(site.Note{})
		b.self.Wake()
	case b.self.wasOneOfMore():
		text := fmt.Sprintf("for %s: this member's data directory is empty, "+
			"but this machine has been in cluster %s with them",
			strings.Join(note.Peers.Names(), " or "), note.Cluster)
		b.self.setWaitingState(text+b.gossip.failureText(seen), true, false)
	case slices.ContainsFunc(seen.empty, goesFirst):
		b.self.setWaiting("for the cluster to form")
	default:
		return b.formation.createCluster([]uint64{self.Member})
	}
	return nil, nil
}

// joinable returns those of the members that gossip has found which this one may join. If --join names some, it keeps
// only their clusters. A rehearsal is joined in no other way, except by its own former member; it is added to the
// failures of seen.
func (b *bootstrapper) joinable(seen *descriptions) []*Description {
	settled := prefer(seen.settled, (*Description).takesPart)
	var named []uint64
	for _, d := range settled {
		hosts := []string{localnet.HostOf(d.route.Address), localnet.HostOf(d.Address), d.Name}
		isAt := func(join string) bool { return slices.Contains(hosts, localnet.HostOf(join)) }
		if slices.ContainsFunc(b.self.cfg.Join, isAt) {
			named = append(named, d.Cluster)
		}
	}
	if len(named) > 0 {
		return prefer(settled, func(d *Description) bool { return slices.Contains(named, d.Cluster) })
	}
	return slices.DeleteFunc(settled, func(d *Description) bool {
		isForeign := d.Site.IsRehearsal && site.ID(d.Cluster) != b.self.note.Load().Cluster
		if isForeign {
			const reason = "it is a rehearsal of a restore, and accepts only members that name it in --join"
			seen.failures = append(seen.failures, addressFailure{d.route.Address, reason})
		}
		return isForeign
	})
}

// takesPart reports whether the member may be of use to one that joins.
func (d *Description) takesPart() bool {
	return d.Site.YieldsTo == 0 && (!d.Site.IsNew || d.Site.IsRehearsal)
}

// prefer returns a new slice with the descriptions that match, or with all if none does.
func prefer(all []*Description, matches func(*Description) bool) []*Description {
	some := slices.DeleteFunc(slices.Clone(all), func(d *Description) bool { return !matches(d) })
	if len(some) == 0 {
		return slices.Clone(all)
	}
	return some
}
