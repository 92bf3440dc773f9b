package restore

import (
	"os"
	"path/filepath"
	"testing"

	"limpet/cli/program"
	"limpet/internal/fileutil"
	"limpet/test/testbed/sim"
)

const (
	machineLine = "restore --from PLACE --config-file CONFIG "
	k3sToken    = "K10abc::server:old:pw\n"
)

// TestRefusalsChangeNothing has a row for each refusal of each job. The destination has three sites.
func TestRefusalsChangeNothing(t *testing.T) {
	c := newCard(t)
	c.Configure("paris")
	c.Write("srv/shop.yaml", k3sToken)
	c.BackUp(bootstrapKey, bootstrapValue)
	c.Wipe()
	c.Configure("oslo")
	c.MustRun("config set --file CONFIG --unset backup --unset backup-public-key --unset backup-include")
	c.MustRun("config set --file CONFIG --backup-public-key none --backup " + c.Place)
	c.BackUp()
	c.Wipe()
	c.Configure("berlin")
	c.BackUp("site", "berlin")
	berlin := sim.TempDir(t)
	c.Must(os.CopyFS(berlin, os.DirFS(c.Root)))

	// The states of the card, and other circumstances.
	installed := func() {
		c.Must(os.CopyFS(c.Root, os.DirFS(berlin)))
		c.Install()
	}
	survived := func() {
		c.Must(os.CopyFS(c.DataDir(), os.DirFS(berlin+"/lib/kitchen")))
		c.T.Setenv("INSTALL_LIMPET_STEP", "restore")
	}
	has := func(name, content string) func() { return func() { c.Write(name, content) } }
	types := func(line string) func() { return func() { c.Answer(line) } }
	otherShop := has("srv/shop.yaml", "mine")
	noKey := func() { c.T.Setenv("LIMPET_RECOVERY_KEY", "") }
	noRoot := func() { program.IsRoot = func() bool { return false } }
	without := func(key string) func() { return func() { c.MustRun("config set --file CONFIG --unset " + key) } }
	newMember := func() {
		c.Must(os.RemoveAll(c.DataDir()))
		useMember(c.T, c.DataDir(), nil)
		c.T.Setenv("K3S_CONFIG_FILE", c.Write("etc/k3s.yaml", "data-dir: "+c.Path("k3s")))
		c.Write("k3s/server/token", "K10abc::server:new\n")
	}
	runsElsewhere := func() {
		c.Must(os.CopyFS(c.Root, os.DirFS(berlin)))
		dir := newDataDir(c.T)
		c.Must(os.CopyFS(dir, os.DirFS(c.DataDir())))
		c.MustRun("config set --file CONFIG --force --unset backup --unset backup-include --data-dir " + dir)
		c.Start()
		c.Wipe()
	}
	locked := func() {
		lock, err := os.Open(filepath.Dir(c.Config()))
		c.Must(err, fileutil.TryLock(lock))
		c.T.Cleanup(func() { _ = lock.Close() })
	}

	const (
		filesLine     = "restore PLACE --cluster berlin --files "
		directoryLine = "restore PLACE --cluster berlin --data-dir DATA "
		berlinLine    = machineLine + "--cluster berlin "
	)
	type given []func()
	for _, row := range []struct {
		given      given
		line, want string
	}{
		{nil, "restore PLACE PLACE", "takes one source"},
		{nil, directoryLine + "--owner nobody", "--owner needs --config-file"},
		{nil, directoryLine + "--at 1m --rev 2", "both given"},
		{nil, directoryLine + "--rev 0", "1 or more"},
		{nil, directoryLine + "--at never", "--at"},
		{nil, "restore latest --data-dir DATA --rev 2", "needs a continuous backup"},

		{nil, "restore PLACE", "needs --data-dir"},
		{nil, filesLine + "ROOT/srv --at 1m", "needs --data-dir"},
		{nil, filesLine + "ROOT/none", "has no files at"},
		{nil, filesLine + "ROOT/srv --member other", "has the settings of board"},
		{nil, "restore PLACE --files ROOT/srv", "choose one with --cluster"},
		{given{otherShop}, filesLine + "ROOT/srv", "move it away first"},
		{given{noKey}, filesLine + "ROOT/srv", "recovery key"},

		{nil, "restore ROOT --data-dir DATA", "has no continuous backup"},
		{nil, "restore PLACE --data-dir DATA", "choose one with --cluster"},
		{nil, "restore PLACE --data-dir DATA --cluster rome", "no backup of cluster rome"},
		{nil, directoryLine + "--at 2999-01-01", "The backup has:"},
		{nil, directoryLine + "--rev 99", "it has:"},
		{nil, directoryLine + "--files ROOT/srv --token short", "token"},
		{given{noKey}, directoryLine, "recovery key"},
		{given{survived}, directoryLine, "already"},
		{given{otherShop}, directoryLine + "--files ROOT/srv", "move it away first"},

		{given{installed}, "restore", "--yes to replace"},
		{given{installed, noRoot}, "restore --yes", "sudo to replace"},
		{given{installed}, "restore --yes --name other", "keeps its name"},
		{given{installed, locked}, "restore --yes", "another command is changing"},
		{given{installed}, "restore --yes --rev 99", "it has:"},
		{given{installed, noKey}, "restore --yes", "recovery key"},
		{given{installed, types("no")}, "restore", "nothing was changed"},
		{given{installed, without("cluster-name")}, "restore --yes", "has backups of other clusters"},
		{given{installed, newMember, types("yes")}, "restore --cluster paris", "from another installation"},

		{nil, machineLine, "choose one with --cluster"},
		{nil, berlinLine + "-- more", "give only flags"},
		{nil, berlinLine + "--owner no-such-user", "--owner"},
		{nil, berlinLine + "--member other", "has the settings of board"},
		{nil, berlinLine + "--rev 99", "it has:"},
		{nil, berlinLine + "--data-dir ROOT/etc/tls", "in its data directory"},
		{nil, berlinLine + "-- --snapshot-schedule never", "could not start with the restored settings"},
		{nil, berlinLine + "-- --snapshot-schedule never", "--unset KEY after --"},
		{nil, machineLine + "--cluster oslo", "the backup is not encrypted"},
		{nil, machineLine + "--cluster oslo -- --backup ROOT/nas", "would get unencrypted data"},
		{nil, machineLine + "--cluster oslo -- --s3-bucket new", "would get unencrypted data"},
		{
			nil, machineLine + "--cluster oslo -- --backup ROOT/nas --backup-public-key none",
			"does not have these files",
		},
		{nil, berlinLine + "-- --backup ROOT/nas --backup-public-key=", "would get unencrypted data"},
		{given{runsElsewhere}, berlinLine + "-- --listen-peer-urls http://127.0.0.1:1", "no restore is needed"},
		{given{noKey}, berlinLine, "recovery key"},
		{given{otherShop}, berlinLine, "move it away first"},
		{given{installed}, berlinLine, "already"},
		{given{has("etc/kitchen/config.yaml", "a: [")}, berlinLine, "config.yaml"},

		{given{survived}, berlinLine + "--rev 2", "omit --at, --rev"},
		{given{survived}, machineLine + "--cluster paris", "choose its backup with --cluster"},
		{given{survived}, berlinLine + "-- --snapshot-schedule never", "could not start with the restored settings"},
	} {
		t.Run(row.line, func(t *testing.T) {
			c.Use(t)
			c.Wipe()
			for _, prepare := range row.given {
				prepare()
			}
			c.WantRefusal(row.line, row.want)
			c.WantServiceLog()
		})
	}
}

// TestEachJob restores the same backup in each way.
func TestEachJob(t *testing.T) {
	c := newCard(t)
	c.Configure("berlin")
	c.BackUp("a", "old", "a", "new")
	key := c.Read("etc/tls/server.key")
	wantFiles := func() {
		t.Helper()
		if c.Read("etc/tls/server.key") != key || c.Read("srv/shop.yaml") != "berlin" {
			t.Errorf("the key or the included file is not restored: got %v", c.Files())
		}
	}

	c.Must(os.RemoveAll(c.Path("etc")), os.RemoveAll(c.Path("srv")))
	t.Setenv("INSTALL_LIMPET_STEP", "restore")
	wantTexts(t, c.MustRun(machineLine), "has survived, and was kept")
	wantFiles()
	c.WantValue("a", "new")

	c.Must(os.RemoveAll(c.Path("srv")))
	c.MustRun("restore --files ROOT/srv")
	wantFiles()

	c.Wipe()
	wantTexts(t, c.MustRun(machineLine), "restored revision 3 ")
	wantFiles()
	c.WantServiceLog()

	c.Install()
	c.Answer("yes")
	wantTexts(t, c.MustRun("restore --rev 2"), "read revision 2 ", "the old data is in")
	c.WantServiceLog("stop k3s", "stop kitchen", "start kitchen", "start k3s")
	c.WantValue("a", "old")
}
