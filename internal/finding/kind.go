package finding

import "slices"

// Kind is a row of the table. Its Finding has the usual values. At, Advise, Run and For return changed copies, for
// what only the place that raises it knows.
type Kind struct {
	Finding
	subject string // see For
}

// Trait says how findings of a kind are passed on.
type Trait int

// The traits. A kind may have several.
const (
	LoggedByOwner    Trait = 1 << iota // the member that it is about logs it where it happens
	LoggedByAll                        // each member logs it where it happens
	NotPosted                          // it is never sent to the webhook
	BeginsAsNote                       // it is a note until it has lasted, so a note does not end a posted warning
	Prominent                          // even as a note, it is logged as a warning, and never folded away
	NeedsOpenPorts                     // waiting for authentication causes it, so it is left out meanwhile
	derivedFromFacts                   // a rule of the report makes the finding, so a Log keeps only a notice
)

// row has what holds for all findings with one ID.
type row struct {
	level  Level // the usual one
	traits Trait
	causes []Kind
}

// rows has the declared kinds by their IDs, since findings also arrive as JSON. An ID of a later release has no row.
// Only the declarations in table.go change it.
var rows = map[string]*row{}

func declare(id, topic string, level Level) Kind {
	if rows[id] != nil {
		panic("finding: " + id + " is declared twice")
	}
	rows[id] = &row{level: level}
	return Kind{Finding: Finding{ID: id, Topic: topic, Level: level}}
}

// follows declares the kinds that can cause k. The compiler refuses a cycle, since the kinds are variables.
func (k Kind) follows(causes ...Kind) Kind {
	rows[k.ID].causes = causes
	return k
}

func (k Kind) with(t Trait) Kind {
	rows[k.ID].traits |= t
	return k
}

// saying sets a fixed text. A Log uses it in place of the log line.
func (k Kind) saying(text string) Kind {
	k.Text = text
	return k
}

func (k Kind) under(topic string) Kind {
	k.Topic = topic
	return k
}

// At returns k with another level.
func (k Kind) At(level Level) Kind {
	k.Level = level
	return k
}

// Unknown returns k for a check that could not be made. Its level is at least Note. It should be Warning if the
// verdict "healthy" could be wrong without the check.
func (k Kind) Unknown() Kind {
	k.IsUnknown = true
	if k.Level == OK {
		k.Level = Note
	}
	return k
}

// Advise returns k with this remedy.
func (k Kind) Advise(remedy string) Kind {
	k.Remedy = remedy
	return k
}

// Run returns k with the command that the user should run.
func (k Kind) Run(command string) Kind {
	k.Command = command
	return k
}

// For returns k for one of several subjects, such as a URL. A Log raises and ends each one separately.
func (k Kind) For(subject string) Kind {
	k.subject = subject
	return k
}

// New returns a finding that names no member.
func (k Kind) New(text string) Finding { return k.About("", text) }

// About returns a finding about the member with this name.
func (k Kind) About(member, text string) Finding {
	k.Member, k.Text = member, text
	return k.Finding
}

// Matches reports whether f is of this kind.
func (k Kind) Matches(f Finding) bool { return f.ID == k.ID }

// AppliesTo reports whether the kind of f has this trait.
func (t Trait) AppliesTo(f Finding) bool { return rows[f.ID] != nil && rows[f.ID].traits&t != 0 }

// isListedAfter reports whether cause can explain f, and has the same level.
func (f Finding) isListedAfter(cause Finding) bool {
	isRelated := f.Member == cause.Member || f.Member == "" || cause.Member == ""
	isCause := func(k Kind) bool { return k.Matches(cause) }
	return isRelated && f.Level == cause.Level && rows[f.ID] != nil && slices.ContainsFunc(rows[f.ID].causes, isCause)
}
