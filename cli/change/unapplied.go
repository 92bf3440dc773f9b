package change

import (
	"context"
	"log/slog"
	"maps"
	"slices"

	"limpet/cli/serverflags"
	"limpet/server/admin"
	"limpet/server/datadir"
	"limpet/server/settings"
)

// Unapplied returns the names of the settings in a configuration file that the running member does not use, sorted. It
// compares values, and no times, since a board may have had no clock when the member started.
func Unapplied(ctx context.Context, file string) ([]string, error) {
	inFile, err := serverflags.ReadFileAsServer(file)
	if err != nil {
		return nil, err
	}
	running, err := admin.Of(inFile.DataDir).Settings(ctx)
	if err != nil {
		return nil, err
	}

	names := ChangedFlags(running, inFile)
	located := FindService(file).LocateFiles(ctx, inFile)
	for name, digest := range serverflags.Digests(located) {
		if started, isKnown := running.Digests[name]; isKnown && started != digest {
			names = append(names, name)
		}
	}
	if replacesToken(located) {
		names = append(names, "the token")
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// ChangedFlags returns the names of the flags that have other values in a file than in the running member, sorted.
func ChangedFlags(running admin.RunningSettings, inFile settings.Config) []string {
	changed := maps.Clone(inFile.Given.Flags)
	maps.Copy(changed, running.Flags)
	maps.DeleteFunc(changed, func(name, _ string) bool { return running.Flags[name] == inFile.Given.Flags[name] })
	return slices.Sorted(maps.Keys(changed))
}

// replacesToken reports whether a start with these settings would use another token than the stored one. A start
// ignores a given token that is damaged, or that a rotation has replaced.
func replacesToken(cfg settings.Config) bool {
	stored, err := datadir.ReadTokens(cfg.DataDir)
	if err != nil {
		return false
	}

	start := settings.Inspect(cfg)
	if err := start.ReadTokens(slog.New(slog.DiscardHandler)); err != nil {
		return false // checkSecrets reports it
	}
	return start.Tokens.InUse().Fingerprint() != stored.InUse().Fingerprint()
}
