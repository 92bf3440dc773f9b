package released

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"limpet/e2e/proc"
)

var (
	inlineCode = regexp.MustCompile("`[^`]+`")
	commandEnd = regexp.MustCompile(`[|;&()\n]`)
	comment    = regexp.MustCompile(`(?m)(^|\s)#.*`)
	flagName   = regexp.MustCompile(`^--?[a-z][a-z0-9-]*`)
	subcommand = regexp.MustCompile(`^[a-z][a-z0-9-]*$`)
	// The groups are a keyword that uses the exit code, the program, and its arguments.
	invocation = regexp.MustCompile(`^\s*(until |while |if )?` +
		`(?:(?:sudo|-u limpet|env|\w+=\S*|do|then|same|works|exit_code) +)*(?:\./)?(limpet|etcdctl) (.*)`)
)

// commandGroups are the words after which a subcommand can follow.
var commandGroups = strings.Fields(`limpet backup cert config gateway import k3s member snapshot token witness
	etcdctl alarm auth endpoint lease role user`)

// TestLinesOfReleasedManuals checks that each command line of a released manual is still in the manual, or in the
// scripts of TestScripts. A line that had to change in the manual would have to change in its readers' scripts, too.
func TestLinesOfReleasedManuals(t *testing.T) {
	scripts := run(t, "sh", "-c", "cat testdata/scripts/*.sh")
	kept := commandForms(codeOfManual(t, "--untracked") + scripts)

	for _, commit := range releases {
		if (proc.Command{Path: "git", Args: []string{"cat-file", "-e", commit}}).Run(t).Code != 0 {
			t.Skipf("the repository lacks the commit %s", commit)
		}
		forms := commandForms(codeOfManual(t, commit))
		if len(forms) < 80 {
			t.Errorf("%s: only %d lines were found: is the manual written in another form?", commit, len(forms))
		}
		for _, form := range slices.Sorted(maps.Keys(forms)) {
			if kept[form] == "" && !isIntended("manual: "+form) {
				t.Errorf("the manual of %s has a line that is now missing; add it to testdata/scripts: %s",
					commit, forms[form])
				kept[form] = "reported"
			}
		}
	}

	const changed = "until limpet member can-stop"
	before, after := commandForms(codeOfManual(t, withSiteFiles)), commandForms(codeOfManual(t, withAncestors))
	if before[changed] == "" || after[changed] != "" {
		t.Errorf("the comparison misses that v0.6.0 has changed %q", changed)
	}
}

// codeOfManual returns the shell blocks of a manual, and the complete commands with flags in its text. version is a
// commit, or --untracked for this checkout.
func codeOfManual(t *testing.T, version string) string {
	var code strings.Builder
	fence := ""
	pages := run(t, "git", "grep", "-h", "--no-line-number", "-e", "", version, "--", ":/README.md", ":/docs/*.md")
	for line := range strings.Lines(pages) {
		line = strings.TrimSpace(line)
		switch {
		case fence == "" && strings.HasPrefix(line, "```"):
			fence = line
		case line == "```":
			fence = ""
		case strings.HasPrefix(fence, "```sh"):
			code.WriteString(line + "\n")
		case fence == "":
			for _, span := range inlineCode.FindAllString(line, -1) {
				if strings.Contains(span, " -") && !strings.Contains(span, "…") {
					code.WriteString(strings.Trim(span, "`") + "\n")
				}
			}
		}
	}
	return code.String()
}

// commandForms returns the calls of limpet and etcdctl in shell code, by their forms. A form has the subcommands and
// the sorted names of the flags. It has no values, since those of a manual are examples.
func commandForms(code string) map[string]string {
	forms := map[string]string{}
	code = strings.ReplaceAll(comment.ReplaceAllString(code, ""), "\\\n", " ")
	for _, command := range commandEnd.Split(code, -1) {
		m := invocation.FindStringSubmatch(command)
		if m == nil {
			continue
		}

		names, args := slices.Compact([]string{"limpet", m[2]}), strings.Fields(m[3])
		for len(args) > 0 && slices.Contains(commandGroups, names[len(names)-1]) && subcommand.MatchString(args[0]) {
			names = append(names, args[0])
			args = args[1:]
		}

		var flags []string
		for _, arg := range args {
			flags = append(flags, flagName.FindAllString(arg, 1)...)
		}
		slices.Sort(flags)
		forms[m[1]+strings.Join(append(names, slices.Compact(flags)...), " ")] = strings.TrimSpace(command)
	}
	return forms
}
