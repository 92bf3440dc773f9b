package report

import (
	"fmt"
	"slices"

	"limpet/internal/finding"
	"limpet/internal/plural"
)

// Missing returns, in sentences, why the cluster is not complete or takes no writes. The cluster is complete if it has
// as many voting nodes as --bootstrap-expect says, an expected witness, and no member that is away or still joining.
// Other warnings do not count. A write counts as working unless r has evidence against it; see Reporter.TestWrite.
func (r *Report) Missing() (missing []string) {
	kinds := []finding.Kind{
		finding.Waiting, finding.WritesUnknown, finding.VoteUnproven,
		finding.WitnessMissing, finding.WitnessWaits, finding.WitnessUnreachable,
	}
	for _, f := range r.Findings {
		stopsWrites := !finding.List{f}.Works()
		if stopsWrites || slices.ContainsFunc(kinds, func(k finding.Kind) bool { return k.Matches(f) }) {
			missing = append(missing, f.Text)
		}
	}
	if r.Leader == "" {
		return missing // the states of the members are not known
	}

	for _, m := range r.Members {
		mayStayLearner := m.Role == "learner" && !m.AutoPromote // an operator has added it
		switch {
		case !m.Answers:
			missing = append(missing, m.label()+" does not answer.")
		case !m.votes() && !mayStayLearner:
			missing = append(missing, m.label()+" has no vote yet.")
		case m.cannotWrite(), m.waitsForAuth(), m.Transfer != nil:
			missing = append(missing, fmt.Sprintf("%s has the state %q.", m.label(), m.State()))
		}
	}

	if voting, expected := r.countBoards(); voting < expected {
		missing = append(missing, fmt.Sprintf("--bootstrap-expect is %d, but the cluster has %s.",
			expected, plural.Count(voting, "voting node")))
	}
	return missing
}

// countBoards returns how many boards vote, and the highest --bootstrap-expect among the boards.
func (r *Report) countBoards() (voting, expected int) {
	for _, m := range r.boards() {
		if m.votes() {
			voting++
		}
		expected = max(expected, m.health().ExpectedBoards)
	}
	return voting, expected
}
