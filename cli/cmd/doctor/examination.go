package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"limpet/cli/change"
	k3scmd "limpet/cli/cmd/k3s"
	"limpet/cli/cmd/witness"
	"limpet/cli/cmdline"
	"limpet/cli/connect"
	"limpet/cli/k3s"
	"limpet/cli/program"
	"limpet/cli/serverflags"
	"limpet/cluster/report"
	"limpet/internal/finding"
	"limpet/internal/shell"
	"limpet/server/admin"
	"limpet/server/settings"
	"limpet/server/sharedbackup"
)

// stepMargin is how much longer than --timeout a step may take before it counts as hanging.
const stepMargin = 3 * time.Second

// examination is one run of limpet doctor.
type examination struct {
	c       *cli.Context
	version string
	steps   chan string // gets what is done next

	file      string           // the configuration file; "": none
	config    *settings.Config // nil if there is no file, or if it cannot be read
	configErr error
	dir       string   // the data directory; "": the member is not on this machine
	service   *service // nil: none is installed

	report     *report.Report // nil: no member has answered
	usesSocket bool           // the report has come from the admin socket
	subject    string         // what the verdict is about if there is no report
	findings   finding.List
	k3sKeys    k3s.Bootstrap // empty if they were not read
}

// examine makes the findings. It returns an error only for wrong flags.
func examine(c *cli.Context, version string) (*examination, error) {
	e := &examination{c: c, version: version, steps: make(chan string)}
	done := make(chan error, 1)
	// Owner: this call. If a step hangs in the kernel, the goroutine ends with the process.
	go func() { done <- e.run() }()
	for step := "starting"; ; {
		limit := c.Duration("timeout") + stepMargin
		if step == testWriteStep || step == listStep || step == renewalStep {
			limit += testWriteTime
		}
		select {
		case step = <-e.steps:
		case err := <-done:
			return e, err
		case <-time.After(limit):
			stuck := &examination{c: c, version: version, subject: "This machine"} // the goroutine still has e
			stuck.add(finding.MachineHangs, fmt.Sprintf("This machine has not finished %s within %v.", step, limit))
			return stuck, nil
		}
	}
}

func (e *examination) run() error {
	e.findMember()
	switch {
	case !e.c.IsSet("endpoints") && !e.c.IsSet("data-dir") && witness.IsInstalled() && lacksMember(e.dir):
		e.examineWitness()
		return nil
	case e.dir != "":
		e.examineMember()
		return nil
	}
	failures, err := e.askEndpoints()
	switch {
	case err != nil:
		return err
	case e.report == nil && !e.c.IsSet("endpoints") && witness.Runs():
		e.examineWitness()
	case e.report == nil:
		e.addNoAnswer(failures)
	case !e.c.IsSet("endpoints"):
		e.checkK3s()
		e.checkBackupPlace()
		e.checkBackupFiles()
	}
	return nil
}

func (e *examination) add(kind finding.Kind, text string) {
	e.findings = append(e.findings, kind.New(text))
}

func (e *examination) result() Result {
	adviseForPod(e.findings)
	e.findings.Sort()
	r := Result{Level: e.findings.Level(), Verdict: e.findings.Verdict(), Findings: e.findings}
	switch {
	case e.report != nil:
		r.SeenFrom = e.report.Name
	case e.subject != "": // the rest of the cluster may work
		r.Verdict = strings.Replace(r.Verdict, "The cluster", e.subject, 1)
	default:
		r.Verdict = "The state of the cluster is not known"
	}
	return r
}

// withTimeout begins a step, and returns its context.
func (e *examination) withTimeout(step string) (context.Context, context.CancelFunc) {
	e.steps <- step
	return context.WithTimeout(e.c.Context, e.c.Duration("timeout"))
}

// findMember looks for the settings and the data directory of a member on this machine.
func (e *examination) findMember() {
	isByVariable := e.c.IsSet("endpoints") && e.c.String("data-dir") == ""
	if isByVariable || cmdline.IsOnCommandLine(e.c, "endpoints") {
		return
	}
	named := os.Getenv("LIMPET_CONFIG_FILE")
	e.file, e.dir = cmp.Or(named, connect.InstalledConfigFile), e.c.String("data-dir")
	e.steps <- "reading " + e.file
	cfg, err := serverflags.ReadFileAsServer(e.file)
	installedDir := cmp.Or(cfg.DataDir, "/var/lib/"+cmp.Or(serviceName(e.file), "limpet"))
	isMissing := named == "" && errors.Is(err, os.ErrNotExist)
	isOfAnother := err == nil && e.dir != "" && filepath.Clean(e.dir) != filepath.Clean(installedDir)
	if isMissing || isOfAnother {
		e.file, e.dir = "", cmp.Or(e.dir, os.Getenv("LIMPET_DATA_DIR"), os.Getenv("ETCD_DATA_DIR"))
		return
	}
	e.dir, e.configErr = cmp.Or(e.dir, installedDir), err
	if err == nil {
		cfg.DataDir = e.dir
		e.config = &cfg
	}
}

// examineMember examines the member on this machine. Its admin socket needs neither a password nor a certificate.
func (e *examination) examineMember() {
	if name := serviceName(e.file); name != "" {
		e.findService(name)
	}
	if e.service != nil && e.service.pid != "" && !e.c.IsSet("data-dir") {
		e.dir = cmp.Or(dataDirOf(e.service.pid), e.dir) // the file may be invalid, or have another folder by now
	}
	ctx, cancel := e.withTimeout("opening " + e.dir)
	defer cancel()
	report, err := admin.Of(e.dir).Report(ctx)
	hasRights, holder := !errors.Is(err, os.ErrPermission), process{}
	if err != nil && hasRights {
		holder = lockHolder(e.dir)
	}
	// The client port is asked only if the member may run, since another program could answer there.
	hasNoSocket := holder.isServer() && errors.Is(err, os.ErrNotExist)
	if err == nil {
		e.usesSocket = true
		e.useReport(e.withTestWrite(report, admin.Of(e.dir).TestWrite))
	} else if e.config != nil && (!hasRights || hasNoSocket) {
		_, _ = e.askEndpoints() // the findings below say more than its errors
	}
	switch {
	case !hasRights:
		e.addNoRights()
	case e.report == nil:
		e.explainSilence(holder)
		e.checkK3sSetup()
	default:
		e.checkConfig(finding.Warning)
		e.checkRestartPending()
		e.checkRunningService()
		e.checkLasting()
		if e.config != nil {
			sharedbackup.Apply(e.config, e.file)
		}
		e.checkK3s()
		e.checkBackupPlace()
		e.checkBackupFiles()
	}
}

func (e *examination) useReport(r *report.Report) {
	r.AssessReader(program.Release)
	e.report, e.findings = r, append(e.findings, r.Findings...)
}

// askEndpoints asks at the client ports until a member with a leader answers, since one without may be cut off from
// the others. It returns why members did not answer.
func (e *examination) askEndpoints() (failures []error, err error) {
	mc, err := connect.NewClient(e.c)
	if err != nil {
		return nil, err
	}
	var leaderless *report.Report // the first such report
	for _, endpoint := range mc.Endpoints {
		e.steps <- "asking " + endpoint
		one := *mc
		one.Endpoints = []string{endpoint}
		report, err := connect.FetchReport(e.c.Context, &one)
		switch {
		case err == nil && report.Leader != "":
			one.Timeout = testWriteTime
			e.useReport(e.withTestWrite(report, one.TestWrite))
			return failures, nil
		case err == nil:
			leaderless = cmp.Or(leaderless, report)
			continue
		}
		err = connect.ExplainHTTPError(err)
		if !strings.Contains(err.Error(), endpoint) {
			err = fmt.Errorf("%s: %w", endpoint, err)
		}
		failures = append(failures, connect.ExplainVariables(e.c, err))
	}
	if leaderless != nil {
		e.useReport(leaderless)
	}
	return failures, nil
}

func (e *examination) addNoAnswer(failures []error) {
	remedy := "Run doctor on the node itself, where it needs no password or certificate, " +
		"and can find out why the member does not answer:"
	command := "sudo limpet doctor"
	if !e.c.IsSet("endpoints") {
		remedy, command = "No member is installed here. If you have started one, pass its --data-dir.", ""
	}
	for _, err := range failures {
		kind := finding.NoAnswer
		if errors.Is(err, connect.ErrNeedsLogin) {
			kind = finding.NeedsLogin
		}
		e.add(kind.Advise(remedy).Run(command), finding.Sentence("No member has answered: "+err.Error()))
	}
}

func (e *examination) addNoRights() {
	level, unchecked := finding.Note, "this machine was"
	if e.report == nil {
		level, unchecked = finding.Warning, "the member was"
	}
	e.add(finding.NoRights.At(level), fmt.Sprintf("This user may not open %s, so %s not examined.", e.dir, unchecked))
	if e.report == nil && e.service != nil && !e.service.isActive {
		e.subject = "The member on this machine"
		e.explainService()
	}
}

// checkConfig adds a finding of this level if limpet server would refuse the configuration file.
func (e *examination) checkConfig(level finding.Level) {
	if e.config != nil {
		e.steps <- "checking the settings, and the files and host names in them"
		validated := *e.config
		e.configErr = validated.Validate()
	}
	e.addInvalidSettings(level, e.configErr)
}

// addInvalidSettings adds a finding unless err is nil, or only says that this user may not read a file.
func (e *examination) addInvalidSettings(level finding.Level, err error) (isAdded bool) {
	if err == nil || errors.Is(err, os.ErrPermission) {
		return false
	}
	e.add(finding.SettingsInvalid.At(level).Run(shell.Line("limpet", "config", "set", "--file", e.file)),
		finding.Sentence(fmt.Sprintf("The member cannot start with %s: %v", e.file, err)))
	return true
}

// checkRestartPending compares the member that runs with its file. It does not compare times, since
// a board may have had no clock when the member started.
func (e *examination) checkRestartPending() {
	if e.config == nil || e.configErr != nil {
		return
	}
	ctx, cancel := e.withTimeout("asking the member for its settings")
	defer cancel()
	running, err := admin.Of(e.dir).Settings(ctx)
	if err != nil || running.Flags == nil {
		return // a member inside another program
	}
	changed := slices.DeleteFunc(change.ChangedFlags(running, *e.config), func(name string) bool {
		return name == "log-level" // a reload changes that
	})
	if len(changed) == 0 {
		return
	}

	obstacle := change.FindService(e.file).CheckStart(ctx, *e.config)
	if !e.addInvalidSettings(finding.Warning, obstacle) {
		names := strings.Join(changed, ", ")
		restart := strings.TrimSuffix("limpet member can-stop --ignore-k3s && "+e.service.command("restart"), " && ")
		e.add(finding.RestartPending.Run(restart),
			fmt.Sprintf("The running member's settings differ from those in %s: %s.", e.file, names))
	}
}

func (e *examination) checkK3sSetup() {
	if k3scmd.IsUnfinished(e.file, k3s.Member{Config: e.config}) {
		e.add(finding.K3sSetupUnfinished,
			"The k3s setup has not finished, or k3s has lost its settings. limpet and k3s may have different data.")
	}
}

func (e *examination) checkK3s() {
	ctx, cancel := e.withTimeout("checking the settings of k3s")
	defer cancel()
	e.checkK3sSetup()
	if e.report.Waiting == finding.WaitsForAuth {
		return // k3s cannot connect, and auth-lost has the remedy
	}

	member := k3s.Member{Config: e.config, Running: true}
	backsUpNothing := e.report.Backup != nil && e.report.Revision <= 1
	member.ExpectsK3s = backsUpNothing || e.config != nil && e.config.K3s
	d := k3s.Installed()
	list, data := d.Findings(ctx, member, k3sState(ctx))
	runs := slices.IndexFunc(list, func(f finding.Finding) bool { return finding.K3sRuns.Matches(f) && !f.IsUnknown })
	isSeen := e.report.K3s != nil && d.IsAlive(k3s.Data{Alive: e.report.K3s.Addresses})
	switch {
	case runs < 0, isSeen:
	case !d.HasServer(): // a restore brings the key of the API server back for some seconds
		list[runs] = finding.K3sNotInstalled.New("This machine has no k3s service, and no API server was seen here.")
	case !e.renewsKey(d):
		list[runs] = d.DownFinding()
	}
	e.findings, e.k3sKeys = append(e.findings, list...), data.Bootstrap
	for _, m := range e.report.Members { // the report has this finding only for k3s
		isOpen := m.ID == e.report.Member && m.Health != nil && m.Health.HasKubernetes && len(m.Health.OpenURLs) > 0
		if !isOpen || slices.ContainsFunc(e.findings, finding.KubernetesOpen.Matches) {
			continue
		}

		open := finding.OpenPort(m.Name, m.Health.OpenURLs[0])
		if !d.Uses(member) {
			open = finding.OpenWithoutK3s.About(m.Name, open.Text)
		}
		e.findings = append(e.findings, open)
	}
}

// renewalStep gets as much time as testWriteStep, which is more than k3s.RenewalTime.
const renewalStep = "waiting for the API server of k3s"

// renewsKey waits until the API server of this machine renews its key. In the first seconds after its start, the
// member has seen no renewal.
func (e *examination) renewsKey(d k3s.Datastore) bool {
	e.steps <- renewalStep
	ctx, cancel := context.WithTimeout(e.c.Context, k3s.RenewalTime)
	defer cancel()
	return d.AwaitRenewal(ctx)
}

func k3sState(ctx context.Context) k3s.State {
	if !k3s.Installed().HasServer() {
		return k3s.State{}
	}
	return k3s.State{
		Runs: change.IsRunning(ctx, "k3s"), StartsAtBoot: change.StartsAtBoot("k3s"), IsRoot: os.Geteuid() == 0,
	}
}
