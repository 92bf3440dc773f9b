package workdir

import (
	"cmp"
	"fmt"
	"os"

	"github.com/urfave/cli/v2"

	"limpet/cli/cmdline"
	"limpet/cli/connect"
	"limpet/cli/printer"
	"limpet/internal/member/settings"
	"limpet/migrate"
	"limpet/server"
)

// Copy builds a database with as much of src as the quota allows. With --dry-run, it only reads.
func Copy(c *cli.Context, src migrate.Source, file string, progress migrate.Progress) (*migrate.Summary, error) {
	var quota int64
	if given, ok := c.Generic("quota-backend-bytes").(*cmdline.Amount); ok { // limpet restore lacks the flag
		quota = given.Count
	}
	if m, _ := connect.FindInstalledMember(); m != nil { // restoringOf warns of an error
		quota = cmp.Or(quota, m.Config.QuotaBytes)
	}
	quota = cmp.Or(quota, server.DefaultConfig().QuotaBytes)
	src, err := migrate.FitQuota(c.Context, src, quota, progress)
	if err != nil {
		return nil, err
	}
	if c.Bool("dry-run") {
		return migrate.Inspect(c.Context, src, progress)
	}
	s, err := migrate.Import(c.Context, src, file, progress)
	if err != nil {
		return nil, err
	}
	info, err := os.Stat(file)
	if err == nil && quota > 0 && info.Size() > settings.NearlyFull(quota) {
		s.Notes = append(s.Notes, fmt.Sprintf("the database size is %s, "+
			"and limpet refuses writes at its quota of %s: start it with --quota-backend-bytes %d",
			printer.SizeText(info.Size()), printer.SizeText(quota), 2*info.Size()))
	}
	return s, err
}
