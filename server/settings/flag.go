package settings

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// Trait is a set of properties of a flag.
type Trait uint32

// Each flag has exactly one of the first three traits, which is its class.
const (
	Public  Trait = 1 << iota // a bug report shows the value
	Private                   // a bug report shows only that the flag is set
	Secret                    // the value is kept out of the process list, the flags in the backup, and bug reports

	Redacted     // the value is removed from the texts in a bug report, although it is no secret
	HasPassword  // the value may be USER:PASSWORD, so the process list hides that part, and the backup lacks it
	NotShipped   // the backup leaves the flag out; for example, a restore must not put the recovery key on a board
	FormsCluster // it says how a cluster is formed, so a restore leaves it out
	OfBoard      // a restore leaves it out on another board
	// OfCluster flags should be alike on all members, or the cluster behaves differently depending on who leads or who
	// is asked. So doctor compares them.
	OfCluster
	// NotCarried keeps a flag out of the command for the next node, where no other trait does; see Flag.isCarried.
	NotCarried
	// Access flags decide who may connect or log in. Each is OfCluster, or says with ownAccess why the next node is
	// safe without it. Package test/e2e/commands/access tests each with a client that gets in and one that does not.
	Access
	// AllowList flags admit everyone if they have no item. So a blank item is a mistake there, and harmless elsewhere.
	AllowList
	// Restricts flags only keep callers out. A member does not start if a configuration file would hide one of them.
	Restricts

	// Path is a file or folder that the backup does not take along. The token in use may be another than the one in
	// its file, and the recovery key does not belong into the backup that it opens.
	Path
	KeyFile       // the path of a key or certificate, which an encrypted backup takes along
	ListenURLs    // URLs whose hosts the next node replaces with its own
	Bytes         // a number that may have a unit such as MiB
	Seconds       // a duration for which etcd takes a number of seconds
	Milliseconds  // the same for milliseconds
	OptionalValue // the flag stands alone, or is followed by =TEXT

	OfProcess // the command reads the value, and Config has no field for it
	Ignored   // the flag has no effect, and its Usage says why
	Common    // --help shows the flag; only --help-all shows the others
)

// DefaultFlags returns the table with the default values. All callers share it, so they must not change it.
var DefaultFlags = sync.OnceValue(func() Flags { return new(DefaultConfig()).Flags() })

// AppliesTo reports whether the flag with this name has one of the traits in t. An unknown flag has none.
func (t Trait) AppliesTo(name string) bool { return DefaultFlags().Find(name).Is(t) }

// IsSecret reports whether this value of a flag is a secret, or has one.
func IsSecret(name, value string) bool {
	return value != "" && Secret.AppliesTo(name) || strings.Contains(value, ":") && HasPassword.AppliesTo(name)
}

// Shown returns the value of a flag as a command may print it.
func Shown(name, value string) string {
	if IsSecret(name, value) {
		return "a secret"
	}
	return value
}

// Flag is a flag of limpet server.
type Flag struct {
	Name      string
	Category  string // its heading in the help
	Usage     string
	Value     any      // a pointer to a string, []string, bool, time.Duration or integer
	Choices   []string // the allowed values; nil: all
	NewerName string   // the newer name of the same flag, or empty
	traits    Trait
	whyOwn    string // see ownAccess
}

// Is reports whether f has one of the traits in t.
func (f Flag) Is(t Trait) bool { return f.traits&t != 0 }

// Text returns the value as a command line would have it.
func (f Flag) Text() string {
	if list, ok := f.Value.(*[]string); ok {
		return strings.Join(*list, ",")
	}
	return fmt.Sprint(reflect.ValueOf(f.Value).Elem())
}

func (f Flag) with(t Trait) Flag {
	f.traits |= t
	return f
}

// The reasons for ownAccess.
const (
	onlyOpens    = "its default admits the fewest clients"
	hasAddresses = "it names the node's own addresses"
	isInCommand  = "the command for the next node has it in its own way, and the cluster checks it at the join"
)

// ownAccess marks an Access flag that may differ between the members, so that doctor does not compare it.
func (f Flag) ownAccess(reason string) Flag {
	f.whyOwn = reason
	return f.with(Access)
}

// Flags is a table of flags.
type Flags []Flag

// Find returns the flag with this name, or the zero Flag.
func (all Flags) Find(name string) Flag {
	if i := slices.IndexFunc(all, func(f Flag) bool { return f.Name == name }); i >= 0 {
		return all[i]
	}
	return Flag{}
}

// category is a heading in the help.
type category string

const (
	onMember        category = "Member"
	onEtcdCluster   category = "Clustering with etcd's flags"
	onLimpetCluster category = "Clustering with limpet's flags"
	onClients       category = "Clients"
	onTLS           category = "Security"
	onUsers         category = "Users"
	onLimits        category = "Limits"
	onCompaction    category = "Compaction"
	onSnapshots     category = "Snapshots"
	onBackup        category = "Continuous backup"
	onLogging       category = "Logging and monitoring"
	onUnsafe        category = "Unsafe"
	onIgnored       category = "Accepted for compatibility"
)

// Categories returns the headings of the help, in their order.
func Categories() (all []string) {
	for _, c := range []category{
		onMember, onLimpetCluster, onEtcdCluster, onClients, onTLS, onUsers, onLimits, onCompaction, onSnapshots,
		onBackup, onLogging, onUnsafe, onIgnored,
	} {
		all = append(all, string(c))
	}
	return all
}

// flag returns a row of the table.
func (c category) flag(name string, value any, traits Trait, usage string) Flag {
	return Flag{Name: name, Category: string(c), Usage: usage, Value: value, traits: traits}
}

// olderName returns a flag that etcd has renamed. It still works, so that an old manifest lets in the same clients
// and members as before. meaning is the newer name, which a value may follow.
func olderName[T any](name, meaning, etcdVersion string, def T) Flag {
	f := onIgnored.flag(name, &def, Private, "same as --"+meaning+" (etcd "+etcdVersion+")")
	f.NewerName, _, _ = strings.Cut(meaning, " ")
	return f
}

// experimental returns the name that a flag had in etcd 3.5.
func experimental[T any](name string, def T) Flag {
	return olderName("experimental-"+name, name, "3.5", def)
}
