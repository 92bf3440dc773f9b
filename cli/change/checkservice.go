package change

import (
	"cmp"
	"context"
	"slices"

	"limpet/cli/k3s"
	"limpet/cli/serverflags"
	"limpet/server/settings"
)

// CheckStart returns the error with which a start would end, because of a file that the settings name, or of the
// service's command line. inFile has the settings of the service's configuration file. s may be nil.
func (s *Service) CheckStart(ctx context.Context, inFile settings.Config) error {
	return cmp.Or(checkSecrets(s.LocateFiles(ctx, inFile)), s.checkCommand(inFile))
}

// LocateFiles returns cfg with the paths at which this process finds the files of the service. s may be nil.
func (s *Service) LocateFiles(ctx context.Context, cfg settings.Config) settings.Config {
	return serverflags.MapFiles(cfg, s.locator(ctx))
}

// checkCommand returns the error with which a start would end, because the owner has added a flag or a variable to
// the service.
func (s *Service) checkCommand(inFile settings.Config) error {
	if s == nil {
		return nil
	}

	args, variables := k3s.ServiceCommand(s.Name)
	flags := args[slices.Index(args, "server")+1:]
	return serverflags.CheckBesideFile(flags, variables, inFile)
}
