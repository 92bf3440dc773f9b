package site

import (
	"cmp"
	"slices"
)

// Cluster is what a look has found of one history. A copy of a sole member's data is a Cluster of its own, although
// it has the same ID.
type Cluster struct {
	ID ID `json:"id"`
	// State is that of a member that has not yielded, if there is one. So YieldsTo is set only if all have yielded.
	State
	Members     Peers `json:"members,omitempty"` // those that have answered
	HasLeader   bool  `json:"has_leader"`
	IsRehearsal bool  `json:"is_rehearsal,omitempty"`
	Recovered   ID    `json:"recovered,omitempty"` // limpet recover has made it of this cluster
	Revision    int64 `json:"revision,omitempty"`  // 0: unknown
	// Rank orders the copies of one cluster.
	Rank uint64 `json:"-"`
}

// CompareIDs orders clusters by their IDs.
func CompareIDs(a, b Cluster) int { return cmp.Compare(a.ID, b.ID) }

// Sight is the result of a look.
type Sight struct {
	// Own is the cluster of the member that has looked. Its State is that member's, and Members has only the others.
	Own    Cluster   `json:"own"`
	Others []Cluster `json:"others,omitempty"` // without rehearsals
	// Gone has the clusters that are no obstacle any more: they have another name or are rehearsals, or a member has
	// left them to join Own.
	Gone []ID `json:"-"`
	// Untrusted has the known addresses at which a member with another token has answered.
	Untrusted []string `json:"untrusted,omitempty"`
}

// Verdict says what a member without a leader must do. A later one overrides an earlier one.
type Verdict int

// The verdicts.
const (
	Proceed Verdict = iota
	// Pause means to look again for as long as an election takes. The other cluster may be about to get a leader.
	Pause
	// Wait means to look again until the other cluster has finished its first look.
	Wait
	// Yield means to serve nothing until an operator has chosen one of the two clusters.
	Yield
)

// Decide returns what the member must do, and because of which cluster. That cluster has only an ID if it does not
// answer.
func (s *Sight) Decide() (verdict Verdict, rival Cluster) {
	own := &s.Own
	if own.HasLeader || own.IsRehearsal {
		return Proceed, rival
	}
	for _, other := range s.Others {
		if v := own.decide(&other); v > verdict || v == Yield && other.HasLeader {
			verdict, rival = v, other
		}
	}
	isReleased := own.YieldsTo == 0 || own.overrules(own.YieldsTo) || slices.Contains(s.Gone, own.YieldsTo)
	if verdict == Yield || isReleased {
		return verdict, rival
	}
	return Yield, Cluster{ID: own.YieldsTo}
}

// Record stores in s the result of a look and of Decide. The member must not be a rehearsal.
func (s *State) Record(sight *Sight, verdict Verdict, rival *Cluster, clusterName string) {
	s.YieldsTo, s.YieldedAs = 0, ""
	switch verdict {
	case Proceed:
		s.IsNew, s.IsTrial = false, false
	case Yield:
		s.YieldsTo, s.YieldedAs = rival.ID, clusterName
	}
	for _, other := range sight.Others {
		if sight.Own.HasLeader && other.Recovered == sight.Own.ID {
			s.Outlived = other.ID
		}
	}
}

// FollowsByItself reports whether the members of c join other without an operator. They do if other was recovered from
// c, unless c has gone on since.
func (c *Cluster) FollowsByItself(other *Cluster) bool {
	return other.Recovered == c.ID && c.Outlived != other.ID && !c.IsNew
}

func (c *Cluster) decide(other *Cluster) Verdict {
	// A cluster that began empty claims nothing: it must not keep the one with the data from starting.
	isRelated := c.IsNew || other.FirstRevision != 0 || other.ID == c.From || other.ID == c.ID
	switch {
	case !isRelated, other.YieldsTo != 0, c.overrules(other.ID), other.IsNew && !c.IsNew:
		return Proceed
	case other.HasLeader:
		return Yield
	case c.IsNew && !other.IsNew, c.follows(other):
		return Pause
	case other.IsNew:
		return Wait
	}
	return Yield
}

// follows reports whether c was begun after other. A restore begins above all revisions that it knows of, unless the
// operator sets the revision.
func (c *Cluster) follows(other *Cluster) bool {
	if c.From == other.ID || other.From == c.ID {
		return c.From == other.ID
	}
	order := cmp.Or(cmp.Compare(c.FirstRevision, other.FirstRevision), cmp.Compare(c.ID, other.ID))
	return cmp.Or(order, cmp.Compare(c.Rank, other.Rank)) > 0
}

// WritesSince returns the number of revisions that c has made since it parted from other. If they have no known common
// revision, it counts from the beginning of c.
func (c *Cluster) WritesSince(other *Cluster) int64 {
	first := max(c.FirstRevision, 1)
	if other.From == c.ID {
		first = max(first, other.FromRevision)
	}
	return max(c.Revision-first, 0)
}
