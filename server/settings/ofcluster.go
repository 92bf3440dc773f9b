package settings

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
)

// ComparedValues returns the OfCluster flags by their names, in a form that is equal on members that are set up alike.
// Members of the previous release compare these texts with their own, so a spelling must not change.
func (c *Config) ComparedValues() map[string]string {
	effective := *c
	effective.ClientTLS.ClientAuth = c.ClientTLS.ClientAuth || c.ClientTLS.TrustedCA != ""

	values := map[string]string{}
	for _, f := range effective.Flags() {
		if f.Is(OfCluster) {
			values[f.Name] = cmp.Or(f.comparedText(), "(none)") // an empty value is not compared
		}
	}
	return values
}

// comparedText leaves out the addresses and paths, which may differ between nodes, and hides private names.
func (f Flag) comparedText() string {
	list, isList := f.Value.(*[]string)
	switch {
	case f.Text() == "":
		return ""
	case f.Is(KeyFile):
		return "a file"
	case f.Is(ListenURLs):
		return networkSchemes(*list)
	case !isList:
		text, _, _ := strings.Cut(f.Text(), ",") // the options of --auth-token name the files of keys
		return text
	}

	text := strings.Join(slices.Sorted(slices.Values(*list)), ",")
	if f.Is(Private) {
		return fmt.Sprintf("a list with the hash %.3x", sha256.Sum256([]byte(text)))
	}
	return text
}

// networkSchemes returns "http", "https", "http+https", or "" if all URLs name socket files.
func networkSchemes(urls []string) string {
	var schemes []string
	for _, scheme := range []string{"http", "https"} {
		if slices.ContainsFunc(urls, func(url string) bool { return strings.HasPrefix(url, scheme+":") }) {
			schemes = append(schemes, scheme)
		}
	}
	return strings.Join(schemes, "+")
}

// isCarried reports whether the command for the next node has the flag. It has every flag, except those that belong to
// one node or to the forming of the cluster, and secrets. The members pass on the flags of the backup and its bucket.
func (f Flag) isCarried() bool {
	const own = NotCarried | OfBoard | OfProcess | Path | FormsCluster | Secret
	isPassedOn := f.Category == string(onBackup) || strings.HasPrefix(f.Name, "s3-")
	hasEffect := !f.Is(Ignored) && f.NewerName == ""
	return hasEffect && !f.Is(own) && !isPassedOn
}

func (f Flag) hasDefault() bool { return f.Text() == DefaultFlags().Find(f.Name).Text() }

// CarriedFlags returns the flags for the next node that do not have their default value, in the order of the table.
func (c *Config) CarriedFlags() Flags {
	return slices.DeleteFunc(c.Flags(), func(f Flag) bool { return !f.isCarried() || f.hasDefault() })
}

// MissedFlags returns the flags that are set and not carried, although the next node is less safe without them: they
// keep callers out, or send the snapshots elsewhere.
func (c *Config) MissedFlags() Flags {
	return slices.DeleteFunc(c.Flags(), func(f Flag) bool {
		protects := f.Is(Restricts) || f.Name == "snapshot-dir" || f.Name == "s3-bucket"
		return f.isCarried() || f.hasDefault() || !protects
	})
}
