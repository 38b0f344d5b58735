package program

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/pflag"

	"headroom/node/health"
	"headroom/node/internal/admin/console"
	"headroom/node/internal/daemon"
	"headroom/node/timer"
	"headroom/node/transport/certs"
	"headroom/workloads/command"
)

// runNodeCommand runs one node until SIGTERM or SIGINT, or until the node fails.
func runNodeCommand(f *pflag.FlagSet) command.RunFunc {
	source := addConfigFlags(f)
	return func(_ context.Context, c *command.Invocation) error {
		abortOnCrash()
		return withQueuedOutput(c, source.runNode)
	}
}

func (s *configSource) runNode(stdout, stderr *lineQueue) error {
	cfg, level, err := s.buildConfig()
	if err != nil {
		return err
	}
	l := newLiveConfig(s, cfg, level)
	cfg.Admin = l.handleAdmin
	cfg.PendingRestart = l.pendingRestart
	if cfg.Cores, err = coresFromEnv(); err != nil {
		return err
	}

	cfg.Log = slog.New(slog.NewTextHandler(stderr, &slog.HandlerOptions{Level: l.logLevel}))
	cfg.DroppedLogLines = stderr.dropped.Load
	showHints := s.flags.NFlag() == 0
	return l.run(command.InterruptContext(), cfg, stdout, showHints)
}

// envCores is the environment variable that sets the node's number of CPU cores (daemon.Config.Cores).
const envCores = "HEADROOM_CORES"

// coresFromEnv returns the number of cores in HEADROOM_CORES, or zero if it is not set.
func coresFromEnv() (int, error) {
	text := os.Getenv(envCores)
	cores, err := strconv.ParseUint(cmp.Or(text, "0"), 10, 16)
	if err != nil {
		return 0, command.Usagef("%s=%s: must be a number of cores, at most 65535", envCores, text)
	}
	return int(cores), nil
}

// run runs a node until ctx ends or the node fails. If showHints is set, it prints firstRunHints.
func (l *liveConfig) run(ctx context.Context, cfg daemon.Config, stdout io.Writer, showHints bool) error {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(maxGCPercent)
	}

	// A pod's grace period is long enough for any drain, so Kubernetes would not end a stop that hangs.
	if isInStatefulSet() {
		context.AfterFunc(ctx, func() {
			time.Sleep(cfg.DrainTimeout + indexSaveTimeout)
			panic("the node has not stopped in time")
		})
	}

	cfg.Pages = console.New
	manager := systemd{cfg.Log}
	cfg.OnProgress = manager.progress
	n, err := daemon.Start(ctx, cfg)
	if err != nil {
		return manager.startFailed(err)
	}

	if have := n.Status().Network.ReceiveBuffer; have > 0 && have < health.MinUDPBufferBytes {
		cfg.Log.Warn("the UDP receive buffer is small, so bursts may be dropped; set net.core.rmem_max and net.core.wmem_max to 7500000 on the machine",
			"bytes", have)
	}
	if err := timer.EnableYield(timer.ServerSlice); err != nil {
		cfg.Log.Warn("background work may delay requests", "err", err)
	}

	running, stop := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() { limitHeap(running, n.Status()) })
	wg.Go(func() { freeHeapWhenQuiet(running) })
	wg.Go(func() { l.watchConfigFile(running, n) })
	if isInStatefulSet() {
		wg.Go(func() { followStatefulSet(running, n, cfg) })
	}

	starting, stopStarting := context.WithCancel(ctx)
	defer stopStarting()
	if manager.isPresent() {
		wg.Go(func() { manager.reportReady(starting, n) })
	}

	fmt.Fprintf(stdout, "%v listens on %s, http on %s\n", n.ID(), n.Addr(), cmp.Or(n.HTTPAddr(), "no port"))
	if showHints {
		fmt.Fprintf(stdout, firstRunHints, n.Addr(), cfg.DataDir, n.HTTPAddr())
	}
	select {
	case err := <-n.Failed():
		stopStarting()
		manager.stopping(0)
		n.Close()
		return err
	case <-ctx.Done():
	}
	cfg.Log.Info("stopping; handing partitions over")
	manager.stopping(cfg.DrainTimeout)
	n.Leave(context.Background())
	return n.Close()
}

// firstRunHints is printed by a node that was started without flags.
const firstRunHints = `
This is a single-node cluster on loopback, with records in memory. Next, in another terminal in this directory:
  headroom-node status                                     show the state of the cluster
  http://%-49[3]s open the web console
  headroom-loadgen run ycsb-b --target quic://%[1]s --credentials %[2]s/certs/client
                                                           run a load test
  headroom-node run --listen 127.0.0.1:0 --data-dir node2 --credentials %[2]s/certs --seed %[1]s
                                                           add a second node
  headroom-node help --all run                             list the settings for devices and networks
Ctrl-C stops the node.

`

// checkConfigCommand validates a configuration as run does, without starting a node.
func checkConfigCommand(f *pflag.FlagSet) command.RunFunc {
	source := addConfigFlags(f)
	otherMachine := f.Bool("other-machine", false, "only warn about this machine's addresses, ports, free space and write permissions")
	return func(_ context.Context, c *command.Invocation) error {
		cfg, _, err := source.buildConfig()
		if err != nil {
			return err
		}
		if cfg.Cores, err = coresFromEnv(); err != nil {
			return err
		}

		// Without any of these flags, the settings describe no particular node, so a problem of this machine is only
		// a warning. The load generator checks the settings of remote nodes in that way.
		isForThisMachine := !*otherMachine && slices.ContainsFunc([]string{"config", "listen", "http", "data-dir"}, f.Changed)
		if err = daemon.Check(cfg); err == nil && !*otherMachine {
			err = checkServiceAccess(expandHome(source.configPath), cfg)
		}
		if errors.Is(err, daemon.ErrMachine) && !isForThisMachine {
			fmt.Fprintln(c.Err, "warning:", usageIfConfigError(err))
		} else if err != nil {
			return command.Usage(usageIfConfigError(err))
		}

		if warning := daemon.HostNamesWarning(cfg); warning != "" {
			fmt.Fprintln(c.Err, "warning:", warning)
		}
		if warning := daemon.IndexSpaceWarning(cfg); warning != "" {
			fmt.Fprintln(c.Err, "warning:", warning)
		}
		if text, isShort := daemon.LogSpace(cfg); isShort {
			fmt.Fprintln(c.Err, "warning:", text)
		} else if text != "" {
			fmt.Fprintln(c.Err, "note:", text)
		}
		_, err = fmt.Fprintln(c.Out, "the configuration is valid")
		return err
	}
}

// configSource holds the flags from which the configuration is built, at startup and on reload.
type configSource struct {
	flags      *pflag.FlagSet
	configPath string
	logLevel   slog.Level
}

// addConfigFlags adds a flag for each key of the configuration.
func addConfigFlags(f *pflag.FlagSet) *configSource {
	source := &configSource{flags: f}
	f.StringVar(&source.configPath, "config", "", "YAML `FILE` with the same keys as these flags; namespaces are a list under namespaces:")
	command.Var(f, &source.logLevel, "log-level", "info", "minimum `LEVEL` of log messages: debug, info, warn or error", parseLogLevel)
	add := func(key, placeholder, help string) {
		value := &unparsedFlag{placeholder: placeholder}
		f.Var(value, key, help)
		if value.isList() {
			command.AllowRepeats(f, key)
		}
	}
	for _, s := range nodeKeys {
		add(s.key, s.placeholder, s.help)
	}
	f.Lookup("insecure").NoOptDefVal = "true"
	for _, s := range namespaceKeys {
		add(s.key, s.placeholder, s.help)
	}
	return source
}

func parseLogLevel(s string) (l slog.Level, err error) {
	if l.UnmarshalText([]byte(s)) != nil {
		err = fmt.Errorf("%q: must be debug, info, warn or error", s)
	}
	return l, err
}

// buildConfig reads the configuration file, if any, and then applies the flags, which take precedence.
func (s *configSource) buildConfig() (daemon.Config, slog.Level, error) {
	var cfg daemon.Config
	if s.configPath != "" {
		if err := readConfigFile(expandHome(s.configPath), &cfg); err != nil {
			return cfg, s.logLevel, command.Usage(err)
		}
	}
	if err := applyFlags(s.flags, &cfg); err != nil {
		return cfg, s.logLevel, err
	}
	if cfg.DataDir == "" {
		cfg.DataDir = certs.DefaultDataDir
	}
	return cfg, s.logLevel, nil
}

// unparsedFlag is a pflag.Value that keeps its text. applyFlags parses the text later.
type unparsedFlag struct{ text, placeholder string }

func (f *unparsedFlag) String() string { return f.text }

func (f *unparsedFlag) isList() bool { return strings.HasSuffix(f.placeholder, "…") }

func (f *unparsedFlag) Set(s string) error {
	if f.text != "" && f.isList() {
		s = f.text + "," + s // a list may be given in several flags
	}
	f.text = s
	return nil
}

// Type implements pflag.Value. It returns the placeholder that --help shows.
func (f *unparsedFlag) Type() string { return f.placeholder }

func applyFlags(flags *pflag.FlagSet, cfg *daemon.Config) error {
	if flags.Changed("seed") {
		cfg.Seeds = nil // the flag replaces the seeds of the file
	}

	var err error
	flags.Visit(func(f *pflag.Flag) {
		if f.Name == "config" || f.Name == "log-level" || f.Name == "other-machine" || err != nil {
			return
		}
		if e := applyFlag(f, cfg); e != nil {
			err = command.Usagef("--%s: %v", f.Name, e)
		}
	})
	return err
}

// applyFlag sets the key of one flag. A key of namespaces is set in all of them.
func applyFlag(f *pflag.Flag, cfg *daemon.Config) (err error) {
	if namespaceKeys.find(f.Name) == nil {
		return nodeSettings(cfg).set(f.Name, f.Value.String())
	}

	if len(cfg.Namespaces) == 0 {
		cfg.Namespaces = []daemon.NamespaceConfig{{Name: "default"}}
	}
	for i := range cfg.Namespaces {
		err = namespaceSettings(&cfg.Namespaces[i]).set(f.Name, f.Value.String())
	}
	return err
}
