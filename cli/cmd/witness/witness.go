// Package witness answers: how is a witness started, set up and asked from the command line? Both limpet and its
// small build for routers have these commands, so the package must import nothing that only a member needs.
package witness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"limpet/cli/cmdline"
	"limpet/cli/logging"
	"limpet/cli/printer"
	"limpet/cli/program"
	"limpet/raftfsm/witness"
	"limpet/raftfsm/witness/link"
	"limpet/server/memtune"
	"limpet/systemd"
)

// witnessStatusPort is where a witness serves its status by default, on loopback.
const witnessStatusPort = "2391"

func witnessVariable(flag string) []string {
	return []string{"LIMPET_WITNESS_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))}
}

// Command returns limpet witness, with the subcommand invite, which differs between the programs.
func Command(version string, invite *cli.Command) *cli.Command {
	dropComments() // before the flags read their variables
	return cmdline.Declare(cmdline.Harmless, &cli.Command{
		Name:  "witness",
		Usage: "run a witness: the tie-breaker for a two-node cluster, without a database",
		Description: "A two-node cluster stops if either node fails. With a witness on any third machine, it\n" +
			"stays available. The witness never gets the token, and cannot read the data. On a member:\n\n" +
			"    limpet witness invite >witness.invite\n\n" +
			"Copy the file to the third machine, and run there:\n\n" +
			"    limpet witness --invite witness.invite --data-dir witness.limpet\n\n" +
			"install.sh --witness FILE installs it as a service.",
		Flags:       witnessFlags(),
		Subcommands: []*cli.Command{invite, witnessStatusCommand(), witnessCanStopCommand(), configCommand()},
		Action:      func(c *cli.Context) error { return runWitness(c, version) },
	})
}

func witnessFlags() []cli.Flag {
	text := func(name, value, usage string) cli.Flag {
		return &cli.StringFlag{Name: name, Value: value, Usage: usage, EnvVars: witnessVariable(name)}
	}
	return []cli.Flag{
		text("invite", "", "file from limpet witness invite; needed at the first start"),
		text("data-dir", "", "persistent directory for the witness's votes and log"+program.RequiredMark),
		text("name", "", "name of the witness in the cluster (default: the hostname)"),
		text("listen-peer-address", ":"+link.WitnessPort, "host:port to listen on for members, or off; the "+
			"witness also connects to them"),
		text("listen-status-address", "127.0.0.1:"+witnessStatusPort, "host:port for /status, /health, /livez and /metrics, or off"),
		&cli.GenericFlag{
			Name: "max-log-bytes", Usage: "maximum size of the log that is kept while a member is offline",
			EnvVars: witnessVariable("max-log-bytes"),
			Value:   &cmdline.Amount{Count: witness.DefaultMaxLogBytes}, DefaultText: "64MiB",
		},
		text("log-level", "info", "debug, info, warn or error"),
		text("log-format", "", "json or text (default: text on a terminal, else json)"),
	}
}

// witnessConfig reads the flags of limpet witness. It opens nothing.
func witnessConfig(c *cli.Context, version string) (cfg witness.Config, err error) {
	cfg = witness.Config{Dir: c.String("data-dir"), Name: c.String("name"), Version: version, MaxLogBytes: c.Generic("max-log-bytes").(*cmdline.Amount).Count}
	if cfg.Dir == "" {
		return cfg, cmdline.NewUsageError(errors.New("--data-dir is missing (the directory for the witness's votes " +
			"and log); see limpet witness --help"))
	}
	if cfg.MaxLogBytes < witness.MinLogBytes {
		return cfg, cmdline.InvalidValue("max-log-bytes", fmt.Sprint(cfg.MaxLogBytes), "at least 1MiB")
	}
	if cfg.Name == "" {
		if cfg.Name, _ = os.Hostname(); link.CheckName(cfg.Name) != nil {
			cfg.Name = "witness"
		}
	}
	if err := link.CheckName(cfg.Name); err != nil {
		return cfg, fmt.Errorf("--name: %w", err)
	}
	if file := c.String("invite"); file != "" {
		cfg.Invite, err = witness.ReadInvite(file)
	}
	if err != nil && witness.HasContacts(cfg.Dir) && !errors.Is(err, os.ErrNotExist) {
		return cfg, unusedInviteError{err}
	}
	return cfg, err
}

// unusedInviteError means that the invite is damaged, and that the witness can start without it.
type unusedInviteError struct{ error }

// listenUnlessOff listens at the address of a flag. For "off", the listener is nil.
func listenUnlessOff(c *cli.Context, flag string) (l net.Listener, closeListener func(), err error) {
	address := strings.TrimSpace(c.String(flag))
	if strings.EqualFold(address, "off") {
		return nil, func() {}, nil
	}
	if _, port, err := net.SplitHostPort(address); err != nil || port == "" {
		return nil, nil, cmdline.InvalidValue(flag, address, "HOST:PORT, :PORT or off")
	}
	if l, err = net.Listen("tcp", address); err != nil {
		return nil, nil, fmt.Errorf("%w; give another --%s, or off", err, flag)
	}
	return l, func() { _ = l.Close() }, nil
}

func runWitness(c *cli.Context, version string) error {
	if c.NumFlags() == 0 && !c.IsSet("data-dir") {
		return cli.ShowSubcommandHelp(c)
	}
	logging.GuardStderr(c.App)
	cfg, err := witnessConfig(c, version)
	inviteErr, ignoresInvite := errors.AsType[unusedInviteError](err)
	if err != nil && !ignoresInvite {
		return err
	}
	format := c.String("log-format")
	if format == "" && printer.IsTerminal(os.Stderr) {
		format = "text"
	}
	log, err := logging.Open(c.String("log-level"), cmp.Or(format, "json"), "stderr")
	if err != nil {
		return err
	}
	defer log.Close()
	if ignoresInvite {
		log.Warn("the invite is ignored; the witness uses the certificate in its data directory", "error", inviteErr)
	}
	peers, closePeers, err := listenUnlessOff(c, "listen-peer-address")
	if err != nil {
		return err
	}
	defer closePeers()
	status, closeStatus, err := listenUnlessOff(c, "listen-status-address")
	if err != nil {
		return err
	}
	defer closeStatus()
	cfg.Listener, cfg.Logger = peers, log.Logger
	return serveWitness(c.Context, cfg, status)
}

// serveWitness runs a witness until it gets a signal or is removed. status may be nil.
func serveWitness(ctx context.Context, cfg witness.Config, status net.Listener) error {
	signal.Ignore(syscall.SIGHUP) // there is nothing to reload
	ctx, stop := signal.NotifyContext(ctx, program.StopSignals()...)
	defer stop()
	runtime.MemProfileRate = 0
	memory := memtune.NewSmall()
	w, err := witness.Open(cfg)
	if err != nil {
		return err
	}
	defer w.Close()
	if status != nil {
		srv := &http.Server{
			Handler: w.Handler(), ReadTimeout: 10 * time.Second, WriteTimeout: 10 * time.Second, MaxHeaderBytes: 16 << 10,
			ErrorLog:  slog.NewLogLogger(cfg.Logger.Handler(), slog.LevelDebug),
			ConnState: func(net.Conn, http.ConnState) { memory.Unmap() },
		}
		defer func() { _ = srv.Close() }()
		// Owner: this call; ends with srv.
		go func() { _ = srv.Serve(status) }()
	}
	cfg.Logger.Info("the witness is running", "member", w.Status().ID, "name", cfg.Name, "version", cfg.Version)
	manager := systemd.FromEnvironment(cfg.Logger)
	manager.Ready()
	defer manager.Stopping()
	// Owner: this call, for both; they end with ctx.
	go manager.Feed(ctx, w.Alive)
	go memory.Run(ctx)
	select {
	case <-ctx.Done():
		cfg.Logger.Info("stopping")
	case <-w.Removed():
		cfg.Logger.Warn("the witness has been permanently removed from the cluster; stopping")
	}
	return nil
}
