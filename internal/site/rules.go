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

	// HasClaimed means that a member that has answered has claimed the turn since its start.
	HasClaimed bool `json:"-"`
	// IsStandalone means that it has one member, and no cluster name.
	IsStandalone bool `json:"-"`
	// HadOthers means that it was recovered, or restored from a cluster of several. An empty member then joins it.
	HadOthers bool `json:"-"`
	// HasGrown means that it is the own cluster, with members that were added after the own data was copied.
	HasGrown bool `json:"-"`
	// IsInPlace means that its first member has answered at the known address of a member of the own cluster.
	IsInPlace bool `json:"-"`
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
	// Source is the cluster of the database for whose restore the look was made.
	Source ID `json:"-"`
	// Untrusted has the known addresses at which a member with another token has answered.
	Untrusted []string `json:"untrusted,omitempty"`
}

// AddOwn adds another member of the own cluster. A choice that the operator has made there applies here, too.
func (s *Sight) AddOwn(member Cluster, name, address string) {
	s.Own.Members = s.Own.Members.With(name, address)
	s.Own.HasLeader = s.Own.HasLeader || member.HasLeader
	s.Own.Overruled = withWords(s.Own.Overruled, member.Overruled)
}

// Verdict says what a member without a leader must do. A later one overrides an earlier one.
type Verdict int

// The verdicts.
const (
	Proceed Verdict = iota
	// Pause means to look again for as long as an election takes. The other cluster may be about to get a leader.
	Pause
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
	if verdict == Yield || !s.stillYields() {
		return verdict, rival
	}
	return Yield, Cluster{ID: own.YieldsTo}
}

// stillYields reports whether a stored yield is still valid. v0.5.0 also yielded to ancestors and clones. A cluster
// without a known relation may be a neighbour, or a successor after several restores, so the operator must decide.
func (s *Sight) stillYields() bool {
	own, id := &s.Own, s.Own.YieldsTo
	if id == 0 || own.overrules(id) || slices.Contains(s.Gone, id) {
		return false
	}
	if id == own.ID {
		return !slices.ContainsFunc(s.Others, func(c Cluster) bool { return c.ID == id && !c.HasGrown })
	}

	// Each may have yielded to the other, if this one got a leader as it stopped. The one that has never served loses.
	hasWithdrawn := func(c Cluster) bool { return c.ID == id && c.hasWithdrawnFor(own.ID) }
	isObsolete := own.replaces(id) || slices.ContainsFunc(s.Others, hasWithdrawn)
	return own.IsNew || !isObsolete
}

// hasWithdrawnFor reports whether c has given up its claim in favour of the cluster id. IsNew alone does not prove that
// c has never served: a member that was refused at once does not know what the others have done since.
func (c *Cluster) hasWithdrawnFor(id ID) bool {
	return c.HasClaimed && c.IsNew && c.YieldsTo == id && !c.overrules(id)
}

// Record stores in s the result of a look and of Decide. The member must not be a rehearsal.
func (s *State) Record(sight *Sight, verdict Verdict, rival *Cluster, clusterName string) {
	own := &sight.Own
	for _, other := range sight.Others {
		if own.HasLeader && other.replaces(own.ID) {
			s.Outlived = other.ID
		}
		if verdict == Proceed && own.IsNew && own.comesFrom(&other) { // so that it yields from now on
			s.Earlier = withWords(s.Earlier, other.ID.String())
		}
	}
	s.Overruled = withWords(s.Overruled, own.Overruled)
	if verdict == Yield {
		s.YieldsTo, s.YieldedAs, s.YieldedFor = rival.ID, clusterName, cmp.Or(rival.Machines(), own.YieldedFor)
		return
	}
	s.YieldsTo, s.YieldedAs, s.YieldedFor = 0, "", ""
	if verdict == Proceed {
		s.IsNew, s.IsTrial, s.IsGuessed = false, false, false
	}
}

func (c *Cluster) decide(other *Cluster) Verdict {
	switch {
	case !c.DefersTo(other), other.YieldsTo != 0, c.overrules(other.ID):
		return Proceed
	case !c.IsNew && other.IsNew: // the other one will find this cluster, and yield
		return Proceed
	case !c.IsNew, other.HasLeader, other.IsNew && other.follows(c):
		return Yield
	}
	return Pause
}

// DefersTo reports whether the history of the two clusters lets c yield to other.
func (c *Cluster) DefersTo(other *Cluster) bool {
	if other.ID == c.ID {
		return other.HasGrown
	}
	if c.IsNew && c.comesFrom(other) {
		return true
	}
	return other.replaces(c.ID) && !c.replaces(other.ID)
}

// comesFrom reports whether c was made of other, or of a cluster that other replaces.
func (c *Cluster) comesFrom(other *Cluster) bool {
	return other.Continues(c.From) || other.Continues(c.Source)
}

// Continues reports whether c is the cluster id, or is known to replace it.
func (c *Cluster) Continues(id ID) bool {
	isSame := id != 0 && c.ID == id
	return isSame || c.replaces(id)
}

// replaces also uses Recovered, since a release up to v0.4.0 has no Origin.
func (c *Cluster) replaces(id ID) bool {
	return id != 0 && slices.Contains(append(c.replaced(), c.Recovered), id)
}

// follows orders two new clusters. A restore begins above all revisions that it knows of, unless the operator sets
// the revision.
func (c *Cluster) follows(other *Cluster) bool {
	if c.From == other.ID || other.From == c.ID {
		return c.From == other.ID
	}
	return cmp.Or(cmp.Compare(c.FirstRevision, other.FirstRevision), cmp.Compare(c.ID, other.ID)) > 0
}

// IsNeighbour reports whether c and other have nothing in common but their token.
func (c *Cluster) IsNeighbour(other Cluster) bool {
	isRelated := slices.ContainsFunc(append(c.replaced(), c.ID, c.Recovered), other.Continues)
	return c.IsStandalone && other.IsStandalone && !isRelated && c.YieldsTo != other.ID
}

// wasReplacedInPlace reports whether the operator has made other on a machine of c, and c has not served beside it.
func (c *Cluster) wasReplacedInPlace(other *Cluster) bool {
	return other.IsInPlace && other.replaces(c.ID) && c.Outlived != other.ID && !c.HasLeader
}

// FollowsByItself reports whether the members of c set their data aside and join other without an operator.
func (c *Cluster) FollowsByItself(other *Cluster) bool {
	return other.Recovered == c.ID && !c.IsNew && c.wasReplacedInPlace(other)
}

// IsDispensable reports whether advice may discard c in favour of other. Revisions do not tell which side has the
// newer writes, so c must have no writes of its own, or the operator must have replaced it.
func (c *Cluster) IsDispensable(other *Cluster) bool {
	isUnwritten := c.HasLeader && c.Revision != 0 && c.WritesSince(other) == 0
	hasOwnData := c.FirstRevision != 0 && other.From != c.ID
	if isUnwritten && !hasOwnData {
		return true
	}
	return c.IsNew || c.wasReplacedInPlace(other)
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
