package revert

import (
	"cmp"
	"regexp"
	"strings"
)

// release names a release of Helm.
type release struct{ namespace, name string }

var recordName = regexp.MustCompile(`^sh\.helm\.release\.v1\.(.+)\.v\d+$`)

// isRecord reports whether Helm keeps a version of a release in this key.
func (p path) isRecord() bool { return recordName.MatchString(p.name) }

// release returns the release to which an object belongs; zero if there is none.
func (v *version) release() release {
	return release{v.Metadata.Annotations.ReleaseNamespace, v.Metadata.Annotations.ReleaseName}
}

// runningCommand returns the command of Helm that a record shows as unfinished, or "".
func (v *version) runningCommand() string {
	if v == nil {
		return ""
	}
	return map[string]string{
		"pending-install": "install", "pending-upgrade": "upgrade", "pending-rollback": "rollback",
		"uninstalling": "uninstall",
	}[v.Metadata.Labels.Status]
}

// helmRun is the part of an Episode that only a run of Helm has. Helm marks a record as pending, writes the objects,
// marks the previous record as superseded, and then ends the mark. Of encrypted records, only this order is known.
type helmRun struct {
	release    release
	command    string // empty before the mark
	record     string // the key with the mark
	superseded bool
	isPending  bool // the run has not ended
}

// LacksCommand reports whether Helm has written the episode, but the mark with which a run begins is not part of it.
func (e *Episode) LacksCommand() bool { return e.writer == "helm" && e.command == "" }

func (e *Episode) isRunning(c *change) bool {
	return e != nil && e.isPending && !e.hasEndedAt(c.time)
}

// runOfRecord returns the run that has changed a record. It may begin or end that run.
func (t *timeline) runOfRecord(c *change) *Episode {
	name := release{c.path.namespace, recordName.FindStringSubmatch(c.path.name)[1]}
	e := t.runs[name]
	goesOn := e.isRunning(c) || e.isRecent(c) && (c.after != nil || e.command == "uninstall")
	command := c.beginsCommand(goesOn)
	rollsBack := command == "rollback" && e.isRecent(c) && e.command == "upgrade" // --rollback-on-failure
	if !rollsBack && (command != "" || !goesOn) {
		// Before the mark, Helm creates definitions and the namespace, and deletes its oldest records and a hook.
		if e = t.lastOf[""]; !e.isRecent(c) || e.writer != "helm" || e.command != "" {
			e = t.begin(c)
		}
		e.writer, e.release, t.runs[name] = "helm", name, e
	}
	switch {
	case command != "":
		e.helmRun = helmRun{release: name, command: cmp.Or(e.command, command), record: c.key, isPending: true}
	case c.key != e.record:
		e.superseded = true
	case c.after == nil, c.after.isObject() && c.after.runningCommand() == "", e.superseded,
		c.after.encryption != "" && e.command == "install":
		e.isPending = false
	}
	return e
}

// beginsCommand returns the command of Helm that begins with the change of a record, or "".
func (c *change) beginsCommand(mayGoOn bool) string {
	switch command := c.after.runningCommand(); {
	case command != c.before.runningCommand():
		return command
	case c.after == nil || c.after.encryption == "":
	case c.before == nil && strings.HasSuffix(c.key, ".v1"):
		return "install"
	case c.before == nil:
		return "upgrade"
	case !mayGoOn:
		return "uninstall"
	}
	return ""
}

// runOfObject returns the run of Helm that has changed an object, or nil.
func (t *timeline) runOfObject(c *change) (found *Episode) {
	v := c.object()
	// Hooks do not name their release, and encrypted objects cannot.
	isUnnamed := v.Metadata.Annotations.Hook != "" || v.encryption != ""
	for name, e := range t.runs {
		belongs := name == v.release() || isUnnamed && cmp.Or(c.path.namespace, name.namespace) == name.namespace
		isNewest := found == nil || e.Revision > found.Revision
		// Helm also writes the record before each hook. If it is encrypted, that looks like the end of an install.
		resumes := e.command == "install" && c.writer == "helm" && !c.isDeletion() && e.isRecent(c)
		if belongs && isNewest && (e.isRunning(c) || resumes) && !strings.HasPrefix(c.writer, "kubectl") {
			found = e
		}
	}
	return found
}
