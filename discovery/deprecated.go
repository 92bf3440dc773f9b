package discovery

import "limpet/cluster/plan"

// DefaultStabilization is the former name of plan.DefaultStabilization.
//
// Deprecated: Use plan.DefaultStabilization.
const DefaultStabilization = plan.DefaultStabilization

// DefaultReplaceAfter is the former name of plan.DefaultReplaceAfter.
//
// Deprecated: Use plan.DefaultReplaceAfter.
const DefaultReplaceAfter = plan.DefaultReplaceAfter

// DefaultMaxVoters is the former name of plan.DefaultMaxVoters.
//
// Deprecated: Use plan.DefaultMaxVoters.
const DefaultMaxVoters = plan.DefaultMaxVoters

// None is the former name of plan.None.
//
// Deprecated: Use plan.None.
const None = plan.None

// AddNonvoter is the former name of plan.AddNonvoter.
//
// Deprecated: Use plan.AddNonvoter.
const AddNonvoter = plan.AddNonvoter

// AddVoter is the former name of plan.AddVoter.
//
// Deprecated: Use plan.AddVoter.
const AddVoter = plan.AddVoter

// RemoveRaft is the former name of plan.RemoveRaft.
//
// Deprecated: Use plan.RemoveRaft.
const RemoveRaft = plan.RemoveRaft

// Promote is the former name of plan.Promote.
//
// Deprecated: Use plan.Promote.
const Promote = plan.Promote

// RemoveMember is the former name of plan.RemoveMember.
//
// Deprecated: Use plan.RemoveMember.
const RemoveMember = plan.RemoveMember

// Release is the former name of plan.Release.
//
// Deprecated: Use plan.Release.
const Release = plan.Release

// DefaultMaxTrailing is the former name of plan.DefaultMaxLag.
//
// Deprecated: Use plan.DefaultMaxLag.
const DefaultMaxTrailing = plan.DefaultMaxLag

// View is the former name of plan.View.
//
// Deprecated: Use plan.View.
type View = plan.View

// MemberState is the former name of plan.Member.
//
// Deprecated: Use plan.Member.
type MemberState = plan.Member

// Step is the former name of plan.Step.
//
// Deprecated: Use plan.Step.
type Step = plan.Step

// StepKind is the former name of plan.StepKind.
//
// Deprecated: Use plan.StepKind.
type StepKind = plan.StepKind

// Plan is the former name of plan.Next.
//
// Deprecated: Use plan.Next.
func Plan(v View) Step { return plan.Next(v) }
