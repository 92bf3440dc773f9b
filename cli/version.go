package cli

import (
	"cmp"
	"fmt"
	"io"
	"runtime"
	"runtime/debug"

	"github.com/urfave/cli/v2"

	"limpet/api"
	"limpet/cli/cmdline"
	"limpet/cli/printer"
)

func versionCommand(version string) *cli.Command {
	return &cli.Command{
		Name:  "version",
		Usage: "print the versions of limpet and of the etcd whose API it has",
		Flags: []cli.Flag{printer.OutputFlag(), &cli.StringFlag{Name: "newer-than", Usage: "only print whether limpet is newer than this version: newer, or not newer"}},
		Action: func(c *cli.Context) error {
			if other := c.String("newer-than"); other != "" {
				answer := "not newer"
				if newerVersion(version, other) {
					answer = "newer"
				}
				_, err := fmt.Fprintln(c.App.Writer, answer)
				return err
			}
			switch o := c.String("output"); o {
			case "text":
				return printVersions(c.App.Writer, version)
			case "json":
				return printer.JSON(c.App.Writer, versionJSON{version, commitText(), api.Version, runtime.Version(), runtime.GOOS, runtime.GOARCH})
			default:
				return cmdline.InvalidValue("output", o, "text or json")
			}
		},
	}
}

// versionJSON is the JSON form of limpet version.
type versionJSON struct {
	Limpet string `json:"limpet_version"`
	Commit string `json:"git_sha"`
	Etcd   string `json:"etcd_version"`
	Go     string `json:"go_version"`
	OS     string `json:"os"`
	Arch   string `json:"arch"`
}

func printVersions(w io.Writer, version string) error {
	_, err := fmt.Fprintf(w, "limpet Version: %s\nGit SHA: %s\netcd Version: %s\nGo Version: %s\nGo OS/Arch: %s/%s\n",
		version, commitText(), api.Version, runtime.Version(), runtime.GOOS, runtime.GOARCH)
	return err
}

// printVersion prints what etcd --version prints, and limpet's version. Scripts read the first line.
func printVersion(w io.Writer, version string) error {
	_, err := fmt.Fprintf(w, "etcd Version: %s\nGit SHA: %s\nGo Version: %s\nGo OS/Arch: %s/%s\nlimpet Version: %s\n",
		api.Version, commitText(), runtime.Version(), runtime.GOOS, runtime.GOARCH, version)
	return err
}

// linkedCommit is set by the linker when make builds the program.
var linkedCommit string

// commitText returns the commit, with -dirty if the tree had changes.
func commitText() string {
	info, _ := debug.ReadBuildInfo()
	return commit(linkedCommit, info)
}

// commit returns the commit that the linker has set. Without one, as in a build without make, it returns what
// the go command has recorded: nothing in a worktree of git, or with -buildvcs=false.
func commit(linked string, info *debug.BuildInfo) string {
	if linked != "" || info == nil {
		return cmp.Or(linked, "unknown")
	}
	sha, dirty := "unknown", ""
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			sha = s.Value
		case s.Key == "vcs.modified" && s.Value == "true":
			dirty = "-dirty"
		}
	}
	return sha + dirty
}
