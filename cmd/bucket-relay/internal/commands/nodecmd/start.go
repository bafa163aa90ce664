package nodecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"runtime/pprof"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/credentials"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/heap"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/node"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// exitUndelivered is the exit code of a node with --flush-timeout that leaves files in an outbox.
const exitUndelivered = 3

// exitLeft keeps the packaged unit from restarting a node that has left its network.
const exitLeft = 4

// NewStart returns the command start.
func NewStart(version string) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "start [--config FILE]",
		Short: "Run a node",
		Long: `Run a node in the foreground, and log to standard error. On Linux, the node uses
the configuration from 'init' or 'join', unless a flag or a variable describes
the node. Flags override variables, which override the configuration.

Without a configuration, the node forms a network by itself. To form a network of
three hosts, copy a file from 'bucket-relay key new' to each, and start them as
in the last example. To join an existing network, give only --join and --key-file.

A node listens only on loopback by default. With a network key and a join
address on another machine, it listens on every interface. It then advertises its
own entry in --join, or else the IP address from which it reaches the others.

SIGHUP reloads the configuration. SIGTERM or Ctrl-C stops the node, and unsent
files stay for the next start. If an outbox is on a temporary volume, set
--flush-timeout. The node then sends its files before it stops, and exits with 3
if any file stays.

To write a CPU profile, set $BUCKET_RELAY_CPUPROFILE to a file name.`,
		Example: `  bucket-relay start
  bucket-relay start --config relay.yaml --log-format json
  bucket-relay start --bootstrap-expect 3 --join n1,n2,n3 --key-file network.key`,
		Args: cobra.NoArgs,
	}
	path := cli.ConfigFlag(cmd)
	overrides := overrideFlags(cmd)
	flush := cmd.Flags().Duration("flush-timeout", 0, "after SIGTERM, keep sending the outboxes' files for at most this long")
	cli.CompleteFlag(cmd, "flush-timeout", cobra.NoFileCompletions)
	asService := cmd.Flags().Bool("service", false, "run under the service manager of Windows")
	cmd.Flag("service").Hidden = true
	run := func(ctx context.Context, log io.Writer) error {
		file, err := configToStart(*path, overrides())
		if err != nil {
			return err
		}
		withholdErr := safepath.WithholdReadAll() // the loader may run getent
		cfg, err := config.LoadForStart(file, os.Getenv, overrides())
		if err != nil && file == "" && service.IsBuiltIn {
			return cli.Usage(fmt.Errorf("give --config, or start the service with '%s'", service.StartCommand))
		}
		if err != nil {
			return err
		}
		if withholdErr != nil { // a build with cgo, or a container without ambient capabilities, must still start
			newLogger(log, cfg.Log).Warn("programs that the node starts, such as getent, may inherit CAP_DAC_READ_SEARCH",
				"err", withholdErr, "remedy", "install the package, or build with CGO_ENABLED=0")
		}
		return start(ctx, cfg, version, *flush, log)
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *flush < 0 {
			return cli.Usage(errors.New("--flush-timeout must not be negative; use a duration such as 25s"))
		}
		if !*asService {
			return run(cmd.Context(), cmd.ErrOrStderr())
		}
		return service.Run(func(ctx context.Context, log io.Writer) error {
			err := run(ctx, log)
			if err != nil { // a service has no standard error
				cli.Report(log, cmd, err)
			}
			return err
		})
	}
	return cmd
}

// configToStart returns the node's configuration file, or "" for a node without one. The default is the file of the
// node that has this user's default data directory. It is never the file of another user's node: with an ordinary
// user's data directory, that node would be a clone, and root would leave files that the service cannot read.
func configToStart(flag string, overrides config.Overrides) (string, error) {
	given := cmp.Or(flag, os.Getenv("BUCKET_RELAY_CONFIG"))
	isDescribed := overrides.HasNodeSettings(os.Getenv) || os.Getenv("STATE_DIRECTORY") != ""
	if given != "" || isDescribed || service.IsBuiltIn {
		return given, nil
	}
	local := credentials.FindLocalNode()
	isOfService := local.ConfigFile == setup.ServiceConfig
	text, err := safepath.ReadFile(local.ConfigFile)
	isPlaceholder := err == nil && setup.HasOnlyComments(string(text)) // as the package installs it
	switch {
	case !config.Exists(local.ConfigFile), isPlaceholder, isOfService && !service.IsAdmin():
		return "", nil
	case isOfService && perm.OwnerOf(local.DataDir).UID > 0:
		return "", fmt.Errorf("the node in %s does not run as root; start its service with '%s'", local.DataDir, service.StartCommand)
	}
	return local.ConfigFile, nil
}

// overrideFlags adds the flags that override the configuration. The returned function yields the
// flags that were set. config.Load validates them, so that all errors are reported together.
func overrideFlags(cmd *cobra.Command) func() config.Overrides {
	var overrides config.Overrides
	var collect []func()
	flag := func(to **string, name, usage string, complete cobra.CompletionFunc) {
		env := "BUCKET_RELAY_" + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
		value := cmd.Flags().String(name, "", usage+" ($"+env+")")
		cli.CompleteFlag(cmd, name, complete)
		collect = append(collect, func() {
			if cmd.Flags().Changed(name) {
				*to = value
			}
		})
	}
	nothing := cobra.NoFileCompletions
	flag(&overrides.Name, "name", "name of this node; default: the host name", nothing)
	flag(&overrides.DataDir, "data-dir", "directory for the node's identity and state", cli.Directories)
	flag(&overrides.HTTP, "http", "host:port of the admin API; default: "+config.DefaultHTTP, nothing)
	flag(&overrides.Raft, "raft", "host:port for raft; default: "+config.DefaultRaft, nothing)
	flag(&overrides.Gossip, "gossip", "host:port for gossip; default: "+config.DefaultGossip, nothing)
	flag(&overrides.Advertise, "advertise", "IP address or DNS name at which other nodes reach this node", nothing)
	flag(&overrides.Join, "join", "comma-separated members, as host or host:port of gossip; may include this node", nothing)
	flag(&overrides.BootstrapExpect, "bootstrap-expect", "number of nodes that form a new network; must be the same on all of them", nothing)
	flag(&overrides.KeyFile, "key-file", "file with the network key; see 'bucket-relay key --help'", cli.AnyFiles)
	flag(&overrides.TokenFile, "token-file", "file with the token of a site", cli.AnyFiles)
	flag(&overrides.HTTPSCert, "https-cert", "file with your own TLS certificate for browsers and curl", cli.AnyFiles)
	flag(&overrides.HTTPSKey, "https-key", "file with the private key for --https-cert", cli.AnyFiles)
	flag(&overrides.LogFormat, "log-format", "log format: text or json; default: text", cli.OneOf("text", "json"))
	flag(&overrides.LogLevel, "log-level", "log level: debug, info, warn or error; default: info", cli.OneOf("debug", "info", "warn", "error"))
	cli.GroupFlags(cmd, "Flags for the network", "http", "raft", "gossip", "advertise", "join", "bootstrap-expect")
	cli.GroupFlags(cmd, "Flags for security", "key-file", "token-file", "https-cert", "https-key")
	return func() config.Overrides {
		for _, f := range collect {
			f()
		}
		return overrides
	}
}

// start runs a node until it is stopped or fails. flush is the value of --flush-timeout.
func start(ctx context.Context, cfg config.Config, version string, flush time.Duration, stderr io.Writer) (err error) {
	stopProfile, err := startProfile()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stopProfile()) }()
	heap.LimitGrowth()
	log := newLogger(stderr, cfg.Log)
	// Register before the node opens, because an unhandled SIGHUP terminates the process.
	reload := make(chan os.Signal, 1)
	signal.Notify(reload, syscall.SIGHUP) // which Windows never sends
	defer signal.Stop(reload)
	ctx, restore := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer restore()
	if flush > 0 { // a preStop hook and the kubelet may each send SIGTERM, which must not end the flush
		ignored := make(chan os.Signal, 1)
		signal.Notify(ignored, syscall.SIGTERM)
		defer signal.Stop(ignored)
	}
	// A signal during the start leaves the node its time to flush: a short job may end before its sidecar is ready.
	opening, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	deadline := make(chan time.Time, 1)
	context.AfterFunc(ctx, func() {
		restore() // a second signal now terminates the process, unless it is ignored above
		deadline <- time.Now().Add(flush)
		time.AfterFunc(flush, cancel)
	})
	if ctx.Err() != nil && flush == 0 {
		cancel() // the node could open before the function above runs
	}

	n, err := node.Open(opening, cfg, version, log)
	if opening.Err() != nil && errors.Is(err, context.Canceled) {
		if flush > 0 {
			return cli.WithExitCode(fmt.Errorf("%w: --flush-timeout ended during the start", node.ErrUndelivered), exitUndelivered)
		}
		log.Info("stopped during the start") // a requested stop is not a failure
		return nil
	}
	if err != nil {
		return err
	}
	if flush > 0 {
		n.WarnIfFlushIsShort(flush)
	}
	defer func() { err = preventRestartIfGone(n, err) }()
	err = serve(ctx, n, reload, log)
	signaled := ctx.Err() != nil
	restore()
	if err == nil && flush > 0 {
		return flushAndClose(n, <-deadline, log)
	}
	if signaled {
		log.Info("stopping: waiting for the transfers in flight; a second signal stops the node immediately")
	}
	return errors.Join(err, n.Close())
}

// preventRestartIfGone adds exitLeft to the result of a node that has left its network. Other supervisors than the
// packaged unit would take that code for a failure, so they get the result unchanged.
func preventRestartIfGone(n *node.Node, result error) error {
	if os.Getenv(service.UnitVariable) == "" {
		return result
	}
	select {
	case <-n.Gone():
		return cli.WithExitCode(cmp.Or(result, cli.ErrShown), exitLeft)
	default:
		return result
	}
}

// flushAndClose sends the node's backlog until the deadline, and sets the exit code.
func flushAndClose(n *node.Node, deadline time.Time, log *slog.Logger) error {
	log.Info("stopping: sending the files in the outboxes; SIGINT stops the node immediately", "timeout", time.Until(deadline).Round(100*time.Millisecond))
	err := n.FlushAndClose(deadline)
	if errors.Is(err, node.ErrUndelivered) {
		return cli.WithExitCode(err, exitUndelivered)
	}
	if entries := n.LeftOutOfFlush(); entries > 0 {
		log.Info("all files were delivered, except the entries that are left out", "left_out", entries)
		return err
	}
	log.Info("all files were delivered")
	return err
}

// serve waits and reloads until the context ends or the node fails.
func serve(ctx context.Context, n *node.Node, reload <-chan os.Signal, log *slog.Logger) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-n.Failed():
			return err
		case <-n.Gone():
			log.Info("stopping: the node has left its network")
			return nil
		case <-reload:
			_, _ = n.ReloadFile(ctx) // the node logs the result
		}
	}
}

// levelHandler is a log handler whose minimum level a reload can change.
type levelHandler struct {
	slog.Handler
	*slog.LevelVar
}

// newLogger returns the node's logger. Times are UTC.
func newLogger(w io.Writer, cfg config.Log) *slog.Logger {
	level := new(slog.LevelVar)
	level.Set(cfg.Level)
	options := &slog.HandlerOptions{
		Level: level,
		ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
			if len(groups) == 0 && a.Key == slog.TimeKey {
				a.Value = slog.TimeValue(a.Value.Time().UTC())
			}
			return a
		},
	}
	if cfg.Format == "json" {
		return slog.New(levelHandler{slog.NewJSONHandler(w, options), level})
	}
	return slog.New(levelHandler{slog.NewTextHandler(w, options), level})
}

// profileVar is the environment variable that names a file for a CPU profile of the node's whole
// run. It is for developers and for `bench --profile`.
const profileVar = "BUCKET_RELAY_CPUPROFILE"

// startProfile starts a CPU profile if profileVar is set. The caller must call stop once.
func startProfile() (stop func() error, err error) {
	path := os.Getenv(profileVar)
	if path == "" {
		return func() error { return nil }, nil
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o640)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", profileVar, err)
	}
	if err := pprof.StartCPUProfile(f); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", profileVar, err), f.Close())
	}
	return func() error {
		pprof.StopCPUProfile()
		return f.Close()
	}, nil
}
