package main

import (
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

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/node"
	"github.com/bucket-relay/bucket-relay/node/config"
)

func newStart() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "start [--config FILE]",
		Short: "Run a node",
		Long: `Run a node: take files from its outboxes, hand them over, and publish what arrives in
its inboxes, until you stop it.

With no flags it is a network of its own. To form a network of three, start each
of them with the same flags, at every start:

  --bootstrap-expect 3 --join n1:10090,n2:10090,n3:10090

'bucket-relay members' says what they wait for. When all three have met, they
agree on who collects for which cluster, and any one of them may fail. From then
on the flags make no difference.

To join a network that is there, name one or more of its nodes: --join n1:10090.
Such a node never begins a network of its own. Nodes on several machines need
--http, --raft, --gossip and --advertise, and 'insecure: true' in the file; otherwise
they listen on loopback alone.

To follow a network over HTTP alone, without being a part of it, name its nodes
in the file: network: { servers: [http://n1:10088, http://n2:10088] }. Where they have a
network key these are https://, and the node needs a token: --token-file.

Each flag has an environment variable, which it overrides; both override the
configuration file.

Signals: SIGTERM and SIGINT let running transfers end and stop the node; a
second one ends it at once, which loses nothing either. SIGHUP reads the
configuration again, as 'bucket-relay reload' does, which also tells what came of
it. The log goes to standard error.

For developers: $BUCKET_RELAY_CPUPROFILE names a file for a CPU profile, which
'go tool pprof' reads.`,
		Example: `  bucket-relay start --config relay.yaml
  bucket-relay start --config relay.yaml --join n1:10090,n2:10090
  BUCKET_RELAY_HTTP=127.0.0.1:0 bucket-relay start --config relay.yaml --log-format json`,
		Args: cobra.NoArgs,
	}
	path := configFlag(cmd)
	over := overrideFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cfg, err := config.Load(*path, os.Getenv, over())
		if err != nil {
			return err
		}
		return start(cmd.Context(), cfg, cmd.ErrOrStderr())
	}
	return cmd
}

// overrideFlags adds the flags that override the configuration. The returned function yields the
// flags that were set. config.Load validates them, so that all errors are reported together.
func overrideFlags(cmd *cobra.Command) func() config.Overrides {
	var over config.Overrides
	var take []func()
	flag := func(to **string, name, usage string, complete cobra.CompletionFunc) {
		env := "BUCKET_RELAY_" + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
		value := cmd.Flags().String(name, "", usage+" ($"+env+")")
		completeFlag(cmd, name, complete)
		take = append(take, func() {
			if cmd.Flags().Changed(name) {
				*to = value
			}
		})
	}
	nothing := cobra.NoFileCompletions
	flag(&over.Name, "name", "what people call this node; default: the host name", nothing)
	flag(&over.DataDir, "data-dir", "where the node keeps what is its own", directories)
	flag(&over.HTTP, "http", "host:port of the admin API; default: "+config.DefaultHTTP, nothing)
	flag(&over.Raft, "raft", "host:port for its peers; default: "+config.DefaultRaft, nothing)
	flag(&over.Gossip, "gossip", "host:port for gossip; default: "+config.DefaultGossip, nothing)
	flag(&over.Advertise, "advertise", "IP address or DNS name by which others reach this node", nothing)
	flag(&over.Join, "join", "gossip addresses of nodes of the network, with commas between; its own is skipped", nothing)
	flag(&over.BootstrapExpect, "bootstrap-expect", "how many nodes form a new network together; the same on all of them", nothing)
	flag(&over.KeyFile, "key-file", "file with the network key; see 'bucket-relay key --help'", anyFiles)
	flag(&over.TokenFile, "token-file", "file with the token of a node that has network.servers", anyFiles)
	flag(&over.HTTPSCert, "https-cert", "file with a certificate of your own for browsers and curl", anyFiles)
	flag(&over.HTTPSKey, "https-key", "file with its private key", anyFiles)
	flag(&over.LogFormat, "log-format", "text or json; default: text", words("text", "json"))
	flag(&over.LogLevel, "log-level", "debug, info, warn or error; default: info", words("debug", "info", "warn", "error"))
	return func() config.Overrides {
		for _, f := range take {
			f()
		}
		return over
	}
}

// start runs a node until it is stopped or fails.
func start(ctx context.Context, cfg config.Config, stderr io.Writer) (err error) {
	stopProfile, err := startProfile()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stopProfile()) }()
	log := newLogger(stderr, cfg.Log)
	// Register before the node opens, because an unhandled SIGHUP terminates the process.
	reload := make(chan os.Signal, 1)
	signal.Notify(reload, syscall.SIGHUP) // which Windows never sends
	defer signal.Stop(reload)
	ctx, restore := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer restore()

	n, err := node.Open(ctx, cfg, thisBuild().Version, log)
	if err != nil {
		return err
	}
	err = serve(ctx, n, reload, log)
	restore() // a second signal now terminates the process
	return errors.Join(err, n.Close())
}

// serve waits and reloads until the context ends or the node fails.
func serve(ctx context.Context, n *node.Node, reload <-chan os.Signal, log *slog.Logger) error {
	for {
		select {
		case <-ctx.Done():
			log.Info("stopping: running transfers may end, a second signal stops at once")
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

// levelled is a log handler whose minimum level a reload can change.
type levelled struct {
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
		return slog.New(levelled{slog.NewJSONHandler(w, options), level})
	}
	return slog.New(levelled{slog.NewTextHandler(w, options), level})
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
