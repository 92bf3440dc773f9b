package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/olekukonko/tablewriter/pkg/twwidth"
	"github.com/urfave/cli/v2"
	"google.golang.org/grpc/grpclog"

	"limpet/api"
	"limpet/cli/cmdline"
	"limpet/cli/logging"
	"limpet/cli/printer"
	"limpet/cli/program"
	"limpet/cli/serverflags"
	"limpet/cluster"
	"limpet/internal/platform"
	"limpet/server"
	"limpet/server/admin"
	"limpet/server/repair"
	"limpet/server/settings"
	"limpet/sqlstore"
	"limpet/systemd"
)

func serverCommand(version string) *cli.Command {
	all := serverflags.Settings()
	flags := append(serverflags.Flags(all), &cli.BoolFlag{Name: serverflags.HelpAllFlag,
		Usage: "show all flags, even those without effect", Category: serverflags.CategoryMember})
	// runServer takes every name for a directory that etcd takes. It refuses stray arguments itself, since the message
	// must not repeat a token.
	return cmdline.Declare(cmdline.Harmless|cmdline.Unchecked, &cli.Command{
		Name:               "server",
		Usage:              "run a member",
		Flags:              cmdline.WithCachedNames(flags),
		CustomHelpTemplate: serverflags.Help(flags, false),
		Action:             func(c *cli.Context) error { return runServer(c, all, version) },
	})
}

// runServer runs limpet server.
func runServer(c *cli.Context, all []serverflags.Setting, version string) error {
	if stray := c.Args().First(); isToken(stray) {
		return errors.New("a token is not a flag: use --token-file or LIMPET_TOKEN")
	} else if c.Args().Present() {
		return fmt.Errorf("%q is not a valid flag; %s", c.Args().First(), cmdline.Hint("--", c.Args().First(), cmdline.FlagNames(c), "limpet server"))
	}
	if c.Bool("version") {
		return printVersion(c.App.Writer, version)
	}
	if c.Bool(serverflags.HelpAllFlag) {
		_, err := io.WriteString(c.App.Writer, serverflags.Help(serverflags.Flags(all), true))
		return err
	}
	logging.GuardStderr(c.App)
	settings, err := serverflags.Read(c, all)
	if err != nil {
		return err
	}
	cfg := settings.Config
	cfg.Version = version
	cfg.ShowToken = func(token string) { writeToken(c.App.ErrWriter, cfg.DataDir, tokenToShow(os.Stderr, token)) }
	cfg.Service = installedService(settings.ConfigFile)
	cfg.RecoveryKey = os.Getenv(serverflags.RecoveryKeyVariable)
	cfg.Given = settings.Given(c, all)
	cfg.Given.Digests = serverflags.Digests(cfg)
	format := c.String("log-format")
	if !settings.IsSet["log-format"] && logging.ToTerminal(c.String("log-outputs")) {
		format = "text"
	}
	log, err := logging.Open(c.String("log-level"), format, c.String("log-outputs"))
	if err != nil {
		return err
	}
	defer log.Close()
	redirectGRPCLog(log.Logger)
	slog.SetDefault(log.Logger) // for the warnings about the PEM files of --auth-token and --s3-endpoint-ca
	twwidth.SetCacheCapacity(0) // etcdctl's tables reserve 600 kB for a cache when the program starts
	for _, n := range settings.Messages {
		log.Log(c.Context, n.Level, n.Text, n.Attrs...)
	}
	if err := cfg.Validate(); err != nil {
		return err
	}
	if !cfg.Pprof {
		runtime.MemProfileRate = 0 // its samples take two megabytes, and could not be read
	}
	platform.RelaxTimers()
	r := &memberRunner{cfg: cfg, file: settings.ConfigFile, log: log, manager: systemd.FromEnvironment(log.Logger)}
	for {
		err := r.run()
		if err == nil || !server.Rejoins(err, cfg, log.Logger) {
			return err
		}
	}
}

// installedService returns the service that has started this process with this configuration file, if install.sh
// or a package has installed it.
func installedService(file string) settings.Service {
	name := filepath.Base(filepath.Dir(file))
	s := settings.Service{Name: name, OpenRC: os.Getenv("RC_SVCNAME") == name}
	bySystemd := os.Getenv("RUNTIME_DIRECTORY") == "/run/"+name
	if file == s.ConfigFile() && (s.OpenRC || bySystemd) {
		return s
	}
	return settings.Service{}
}

// memberRunner runs a member, started by a service manager or from a terminal.
type memberRunner struct {
	cfg     settings.Config
	file    string // the configuration file; "": none
	log     *logging.Logger
	manager *systemd.Manager
}

// run runs a member until it gets a signal or fails.
func (r *memberRunner) run() error {
	ctx, stop := signal.NotifyContext(context.Background(), program.StopSignals()...)
	defer stop()
	reload := make(chan os.Signal, 1)
	if !printer.IsTerminal(os.Stdin) {
		signal.Notify(reload, syscall.SIGHUP)
		defer signal.Stop(reload)
	}
	s, err := r.start(ctx)
	if err != nil {
		if ctx.Err() != nil {
			return nil // stopped before it was ready
		}
		return err
	}
	r.manager.Ready()
	watched, unwatched := context.WithCancel(ctx)
	defer unwatched()
	// Owner: this call. It ends with unwatched.
	go r.manager.Feed(watched, s.Alive)
	for err == nil && ctx.Err() == nil {
		select {
		case <-ctx.Done():
			r.manager.Stopping()
			r.log.Info("stopping: ending streams, finishing requests, writing the last changes")
		case <-reload:
			r.manager.Reload(func() { r.reload(s) })
		case err = <-s.Failed():
			switch {
			case errors.Is(err, cluster.ErrRemoved):
				// As with etcd, this is not a failure: starting again would not help.
				r.log.Warn("the member has been permanently removed from the cluster; stopping")
				return s.Stop()
			case errors.Is(err, cluster.ErrJoinOther), errors.Is(err, admin.ErrRejoin):
				r.log.Info(err.Error())
			case errors.Is(err, repair.ErrRebuilt):
				r.log.Info("restarting with the data of another member")
			case errors.Is(err, sqlstore.ErrAdoptAtStart):
				r.log.Info("restarting to load the leader's database, " +
					"since the new and the old keys do not fit into memory together")
			default:
				r.log.Error("stopping: the member cannot continue", "error", err)
			}
		}
	}
	unwatched()
	began := time.Now()
	err = errors.Join(err, s.Stop())
	if err == nil {
		r.log.Info("stopped", "took", time.Since(began))
	}
	return err
}

// start starts the member. Meanwhile it reports the progress to the service manager.
func (r *memberRunner) start(ctx context.Context) (*server.Server, error) {
	cfg := r.cfg
	cfg.Doing = new(settings.Doing)
	starting, started := context.WithCancel(ctx)
	var told sync.WaitGroup
	// Owner: this call. It ends with started.
	told.Go(func() { r.manager.Starting(starting, cfg.Doing.String) })
	s, err := server.Start(ctx, cfg, r.log.Logger)
	started()
	told.Wait()
	return s, err
}

// reload reads again what can change while a member runs: the files of TLS, and the log level in the
// configuration file.
func (r *memberRunner) reload(s *server.Server) {
	err := s.Reload()
	if r.file != "" {
		level, fileErr := serverflags.LogLevelInFile(r.file)
		if fileErr == nil {
			fileErr = r.log.SetLevel(level)
		}
		err = errors.Join(err, fileErr)
	}
	if err != nil {
		r.log.Error("reload failed in part; the settings that could not be reloaded keep their old values",
			"error", err)
		return
	}
	r.log.Info("reloaded the TLS files, and the log level from the configuration file; "+
		"other settings need a restart", "log-level", r.log.LevelName())
}

// redirectGRPCLog makes gRPC write its messages to log at level debug, and not to stderr. Most are about wrong
// requests, so clients decide how many there are.
func redirectGRPCLog(log *slog.Logger) {
	w := slog.NewLogLogger(log.Handler(), slog.LevelDebug).Writer()
	grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, w, w))
}

// printVersion prints what etcd --version prints, and limpet's version. Scripts read the first line.
func printVersion(w io.Writer, version string) error {
	_, err := fmt.Fprintf(w, "etcd Version: %s\nGit SHA: %s\nGo Version: %s\nGo OS/Arch: %s/%s\nlimpet Version: %s\n",
		api.Version, program.Commit(), runtime.Version(), runtime.GOOS, runtime.GOARCH, version)
	return err
}
