package change

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"limpet/certs"
	"limpet/cli/canstop"
	"limpet/cli/k3s"
	"limpet/cli/program"
	"limpet/cli/serverflags"
	"limpet/internal/disks"
	"limpet/internal/fileutil"
	"limpet/internal/lazy"
	"limpet/login"
	"limpet/server/datadir"
	"limpet/server/settings"
	"limpet/systemd"
)

// isInstalled reports whether the file has the settings of a member on this machine. Any other file may be a copy, or
// meant for another machine, so the folders that it names are left alone.
func (c *Change) isInstalled(o Options) bool { return c.Service != nil || o.ByInstaller }

func (c *Change) check(ctx context.Context, o Options) error {
	if o.Restart && os.Geteuid() != 0 && c.Service != nil {
		return errors.New("only root can restart the service: run the command with sudo")
	}
	if c.token != "" && c.Value("token-file") == "" {
		c.Set("token-file", c.beside("token"))
	}
	needsDataDir := o.ByInstaller || (c.Service != nil && c.old.DataDir != "")
	if needsDataDir && c.Value("data-dir") == "" {
		c.Set("data-dir", c.defaultDataDir())
	}
	c.LocateFile = c.Service.locator(ctx)
	if err := c.Check(c.warnings, serverflags.Settings()); err != nil {
		return err
	}
	flags, next, err := c.Read()
	if err != nil {
		return err
	}
	c.next = next
	if err := c.checkEncrypted(ctx, next); err != nil {
		return fmt.Errorf("%w. Nothing was changed", err)
	}
	if c.Service != nil {
		c.oldPaths, c.paths = c.Service.Service, c.Service.Service
		setPaths(&c.paths, flags, next)
		if _, err := c.paths.File(systemd.Unit); err != nil {
			return err
		}
		_ = ReadServicePaths(&c.oldPaths, "")
		if _, err := c.oldPaths.File(systemd.Unit); err != nil {
			c.oldPaths = c.paths // the change repairs the file
		}
		if !o.ByInstaller { // during an upgrade, the files are those of the earlier release
			c.warnOfLocalLines()
		}
	} else if o.Restart {
		return fmt.Errorf("cannot restart: no service is installed for %s", c.file)
	}
	if !c.isInstalled(o) {
		return c.checkDataStays(o)
	}
	c.warnOfBackup(o)
	if layer := disks.Of(c.file).Memory; layer != "" && !o.ByInstaller {
		c.warn("%s is in memory (%s), so this change is lost at the next boot", c.file, layer)
	}

	for _, check := range []func(context.Context, Options) error{
		c.checkFolders, c.checkMove, c.checkToken, c.checkCRLs, c.checkStart, c.checkOtherCluster, c.checkStop,
	} {
		if err := check(ctx, o); err != nil {
			return fmt.Errorf("%w. Nothing was changed", err)
		}
	}
	return nil
}

// checkSecrets returns the error with which a start would end, because of a certificate, a key or the token file.
func checkSecrets(cfg settings.Config) error {
	start := settings.Inspect(cfg)
	openPeers := start.OpenPeerCerts
	_, storedErr := datadir.ReadTokens(cfg.DataDir)
	hasToken := cfg.TokenFile != "" || storedErr == nil
	if hasToken && cfg.PeerTLS.Cert != "" { // with a token, members always use TLS
		openPeers = start.ReadPeerCerts
	}

	_, clientErr := start.OpenClientCerts(nil)
	_, peerErr := openPeers(nil)
	_, loginErr := login.Open(cfg.Login, nil)
	_, tokenErr := cfg.GivenToken(slog.New(slog.DiscardHandler))
	if !errors.Is(tokenErr, os.ErrNotExist) {
		tokenErr = nil // a member ignores a damaged token, and uses its stored one
	}
	return cmp.Or(clientErr, peerErr, loginErr, tokenErr)
}

// checkCRLs refuses a damaged revocation list, also without a restart. Unlike a certificate and its key, which may
// change one after the other, it depends on no other setting. A file that cannot be opened may come later.
func (c *Change) checkCRLs(context.Context, Options) error {
	noCertificate := func(net.Addr, bool) (*tls.Certificate, error) { return nil, nil }
	next := serverflags.MapFiles(c.next, c.LocateFile)
	for _, file := range []string{next.ClientTLS.CRL, next.PeerTLS.CRL} {
		_, err := certs.Open(certs.Config{Files: certs.Files{CRL: file}, Issued: noCertificate})
		if err != nil && !errors.As(err, new(*os.PathError)) {
			return err
		}
	}
	return nil
}

// checkStart refuses to stop a member that could not start again. Without a restart, a file may still come later.
func (c *Change) checkStart(ctx context.Context, o Options) error {
	next := c.next
	if c.token != "" {
		next.TokenFile = os.DevNull // this change writes the real one
	}
	err := c.Service.CheckStart(ctx, next)
	if err == nil {
		return nil
	}

	isForced, force := o.Force, "add --force"
	if o.ByInstaller {
		isForced = isForced || installer("FORCE_RESTART") != ""
		force = "set INSTALL_LIMPET_FORCE_RESTART=true"
	}
	if c.restarts(o) && !isForced && c.Service.IsRunning(ctx) {
		return fmt.Errorf("%s would not start again: %w. Fix that first, or %s", c.Service.Name, err, force)
	}
	c.warn("the member cannot start until this is fixed: %v", err)
	return nil
}

// restarts reports whether a restart depends on these checks.
func (c *Change) restarts(o Options) bool {
	if o.ByInstaller { // it asks before it replaces the program, and restarts with a later call
		return installer("RESTARTS") != ""
	}
	return o.Restart
}

// checkDataStays refuses to give a member that is started by hand an empty data directory in place of its own. A file
// that gets another name, too, is a copy for another member.
func (c *Change) checkDataStays(o Options) error {
	from, to := cmp.Or(c.old.DataDir, c.old.Name+".limpet"), cmp.Or(c.next.DataDir, c.next.Name+".limpet")
	if o.Force || c.before == nil || c.old.Name != c.next.Name || !hasMember(from) || hasMember(to) {
		return nil
	}
	return fmt.Errorf("the member's data is in %s, so it would start empty in %s. Stop it, and move that directory "+
		"first; limpet moves data only for an installed service. To start empty, add --force. Nothing was changed",
		from, to)
}

func (c *Change) checkFolders(_ context.Context, o Options) error {
	for _, dir := range c.newDataFolders(o) {
		if err := program.CheckMount(dir, fileutil.EmptyInMnt, c.warnings); err != nil && !hasMember(dir) {
			return err
		}
	}
	for _, dir := range slices.Concat(c.paths.Writes, c.backupFolders(o)) {
		isTemporary := isWithin(dir, "/tmp") || isWithin(dir, "/var/tmp")
		if isTemporary && !o.Force && !slices.Contains(c.oldPaths.Writes, dir) {
			return fmt.Errorf("the service cannot keep files in %s, which is temporary: use another directory", dir)
		}
	}
	id, err := datadir.ReadIdentity(c.old.DataDir)
	if err != nil || c.next.WALDir == c.old.WALDir || filepath.Dir(id.RaftDir) == c.next.WALDir {
		return nil
	}
	movesWithData := c.next.DataDir != c.old.DataDir && isWithin(id.RaftDir, c.old.DataDir) &&
		isWithin(c.next.WALDir, c.next.DataDir)
	if movesWithData && !o.Force {
		return fmt.Errorf("limpet does not move the raft log in %s. Stop the service, move all of %s yourself, "+
			"and run this command again", c.old.WALDir, c.old.DataDir)
	}
	if id.RaftDir != "" && !o.Force { // the unit would no longer let the member write there
		return fmt.Errorf("the raft log cannot move, so --wal-dir must be %s", filepath.Dir(id.RaftDir))
	}
	c.warn("the raft log is not moved, since --wal-dir applies only at a member's first start")
	return nil
}

// warnOfLocalLines names the lines that somebody has added to a file which Service.update writes anew.
func (c *Change) warnOfLocalLines() {
	for kind, path := range c.Service.files() {
		had, _ := os.ReadFile(path)
		written, _ := c.oldPaths.File(kind)
		for line := range strings.Lines(string(had)) {
			if kind != systemd.Uninstall && !strings.Contains(written, line) {
				c.warn("a change or --restart rewrites %s, and drops the line %s", path, strings.TrimSpace(line))
			}
		}
	}
}

func isWithin(path, dir string) bool { return strings.HasPrefix(path+"/", filepath.Clean(dir)+"/") }

// checkMove decides whether the data moves.
func (c *Change) checkMove(ctx context.Context, o Options) error {
	from, to := c.old.DataDir, c.next.DataDir
	if from == "" || from == to || fileutil.IsSameFile(from, to) {
		return nil
	}
	sourceErr := datadir.Inspect(from)
	hasSource := hasMember(from) && !datadir.CanMoveTo(from)
	hasTarget := hasMember(to) && !datadir.CanMoveTo(to)
	source, _ := os.Stat(from)
	isPrepared := source != nil && source.Mode().Perm() == 0o700 // unlike a bare mount point
	isGone := c.Service != nil && !isPrepared && !c.Service.createsDir(from)
	isRefused := sourceErr != nil && datadir.CanMoveTo(from)
	isAway := isGone || isRefused || fileutil.MissingMount("/", from, fileutil.EmptyParent) != ""
	switch {
	case hasTarget && hasSource && !o.Force:
		return fmt.Errorf("both %s and %s contain a member's data. To move the data, empty %[2]s. "+
			"To use the data in that directory, even if it is outdated, add --force", from, to)
	case !hasSource && !hasTarget && !o.Force && isAway:
		return fmt.Errorf("the data is not in %s, so it cannot be moved: mount its disk, or give the directory that "+
			"contains the data. To continue without the data, add --force", from)
	case hasTarget || !hasSource:
		return datadir.Inspect(to)
	case !datadir.CanMoveTo(to) || isWithin(to, from):
		return fmt.Errorf("the data cannot be moved to %s: use a new or empty directory outside %s", to, from)
	case disks.Of(to).Memory != "" && !o.Force:
		return fmt.Errorf("%s is in memory, and is lost at the next boot: use a directory on a disk, or add --force",
			to)
	case !o.Restart && !o.DryRun && c.Service.IsRunning(ctx):
		return errors.New("the data cannot be moved while the member runs: add --restart, or stop the service first")
	}
	for key, value := range c.Flags() {
		if key != "wal-dir" && isWithin(value, from) {
			return fmt.Errorf("%s is %s, in the old data directory: change that setting first", key, value)
		}
	}
	c.moves, c.oldPaths.Data, c.paths.Data = true, from, to
	return sourceErr
}

// checkToken refuses a token that would cut the member off, and replaces one that a rotation has made outdated.
func (c *Change) checkToken(ctx context.Context, o Options) error {
	quiet := slog.New(slog.DiscardHandler)
	source := settings.Config{Token: c.token}
	next := serverflags.MapFiles(c.next, c.LocateFile)
	isEdited := c.restarts(o) && replacesToken(next) // by a tool, since the member's last start
	if c.token == "" && (c.next.TokenFile != c.old.TokenFile || isEdited) {
		source.TokenFile = next.TokenFile
	}
	dir := c.next.DataDir
	if c.moves {
		dir = c.old.DataDir
	}
	given, _ := source.GivenToken(quiet)
	stored, err := datadir.ReadTokens(dir)
	isNew := given != nil
	if isNew && err == nil {
		isNew = stored.Given(*given, quiet) != stored
	}
	if isNew && c.next.ClientTLS.Cert == "" && k3s.Installed().LosesAccess(dir, *given) {
		c.warn("the k3s certificates do not fit this token, so k3s loses access when limpet restarts. " +
			"Then renew them, with: sudo limpet k3s setup")
	}
	if given == nil || err != nil || given.Fingerprint() == stored.InUse().Fingerprint() {
		return nil
	}
	if stored.Given(*given, quiet) == stored {
		c.warn("limpet token rotate has replaced the given token; the member keeps its current token")
		if c.token != "" {
			c.token = stored.InUse().Reveal()
		}
		return nil
	}
	id, _ := datadir.ReadIdentity(dir)
	// Certificates of clients follow from the token.
	isAlone := len(fetchReport(ctx, dir).Members) == 1 && !c.old.AutoTLS
	if o.Force || !id.InCluster() || isAlone {
		return nil
	}
	return errors.New("the given token is not this member's. With that token, the member would lose access to its " +
		"cluster, and client certificates would stop working. Omit the token, or use limpet token rotate. " +
		"If the token is correct, add --force")
}

// checkStop waits for the cluster's turn to stop, also with Options.Force. The caller must call endTurn.
func (c *Change) checkStop(ctx context.Context, o Options) (err error) {
	if !o.Restart || c.Service == nil || !c.Service.IsRunning(ctx) {
		return nil
	}
	// The program may have been replaced while the member ran, also by an install.sh that has not asked.
	if err := checkProtocols(fetchReport(ctx, c.oldPaths.Data)); err != nil && !o.Force {
		return fmt.Errorf("%s cannot restart now: %w. See limpet help upgrade/skip-a-release", c.Service.Name, err)
	}
	if o.ByInstaller {
		return nil
	}

	voter := &Voter{Dir: c.oldPaths.Data, File: c.file}
	verdict := canstop.Verdict{CanStop: true}
	switch {
	case o.DryRun && o.Force:
	case o.DryRun:
		verdict, err = CanStop(ctx, voter.Dir, MemberVotes)
	case o.Force:
		c.inTurn = voter
		_, err = canstop.AwaitTurn(ctx, voter, canstop.RestartLimit, c.waits)
	default:
		c.inTurn = voter
		verdict, err = voter.CanStopInTurn(ctx, c.waits)
	}
	if err == nil && !verdict.CanStop && !c.mayRemove(verdict) {
		return fmt.Errorf("%s cannot restart now: %s. Fix that first, or add --force", c.Service.Name, verdict.Reason)
	}
	return err
}

// endTurn ends the turn of checkStop, unless the member has done that at its start.
func (c *Change) endTurn(ctx context.Context) {
	if c.inTurn != nil {
		c.inTurn.EndTurn(context.WithoutCancel(ctx))
	}
}

var certificateKey = lazy.Regexp(`(cert-file|trusted-ca-file|auto-tls)$`)

// mayRemove reports whether a refusal to stop is about a certificate, and the change sets one.
func (c *Change) mayRemove(refusal canstop.Verdict) bool {
	return refusal.HasObstacle && slices.ContainsFunc(c.named, certificateKey().MatchString)
}
