package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/datadir"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// launchOptions say how a node is started.
type launchOptions struct {
	useSystemd bool // start the unit instead of a background process
	offline    bool // do not wait for the network
}

// startTimeout limits the wait for a started node.
const startTimeout = time.Minute

// started describes the node that --start has started.
type started struct {
	Ready bool   `json:"ready"`
	Page  string `json:"page"`
	PID   int    `json:"pid,omitempty"` // only without systemd
	Log   string `json:"log,omitempty"` // only without systemd

	Condition spool.Condition `json:"-"`
}

// hasServiceUnit reports whether systemd runs this machine and knows the unit.
func hasServiceUnit(ctx context.Context) bool {
	if _, err := os.Stat("/run/systemd/system"); err != nil { // see sd_booted(3)
		return false
	}
	return exec.CommandContext(ctx, "systemctl", "cat", "bucket-relay.service").Run() == nil
}

// startNode starts the configured node as the systemd service, or else as a background process, and
// waits until it is ready. An offline node only has to respond.
func startNode(ctx context.Context, p setup.Plan, r setup.Result, o launchOptions) (*started, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	s := &started{Page: pageAddress(p)}
	var stopped func() error
	var err error
	if o.useSystemd {
		stopped, err = startService(ctx, len(r.Written) > 0)
	} else {
		stopped, err = s.startProcess(ctx, p, r)
	}
	if err != nil {
		return nil, err
	}
	var backoff retry.Backoff
	for {
		status, err := localStatus(ctx, p, o.dataDir(p, r))
		if err == nil && (status.Ready || o.offline) {
			s.Ready, s.Condition = status.Ready, status.Condition()
			return s, nil
		} else if err == nil {
			err = errors.New(status.Reason)
		}
		if err := stopped(); err != nil {
			return nil, err
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("the node is running but not ready yet: %w", err)
		case <-time.After(backoff.Next(retry.Poll)):
		}
	}
}

// startService enables and starts the unit. The function that it returns fails once the node has exited.
func startService(ctx context.Context, changed bool) (stopped func() error, err error) {
	verb := "start"
	if changed {
		verb = "restart" // the service may be running with the previous configuration
	}
	for _, args := range [][]string{{"daemon-reload"}, {"enable", "--no-reload", "bucket-relay"}, {verb, "bucket-relay"}} {
		if out, err := exec.CommandContext(ctx, "systemctl", args...).CombinedOutput(); err != nil {
			return nil, fmt.Errorf("systemctl %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
		}
	}
	return func() error {
		if exec.CommandContext(ctx, "systemctl", "is-active", "--quiet", "bucket-relay").Run() == nil || ctx.Err() != nil {
			return nil
		}
		log, _ := exec.CommandContext(ctx, "journalctl", "--unit=bucket-relay", "--lines=10", "--output=cat", "--no-pager").Output() // the remedy names the command
		return fmt.Errorf("the service has stopped; see 'sudo journalctl -u bucket-relay':\n%s", strings.TrimSpace(string(log)))
	}, nil
}

// startProcess starts the node in the background, unless it is running. The function that it returns
// fails once the node has exited.
func (s *started) startProcess(ctx context.Context, p setup.Plan, r setup.Result) (stopped func() error, err error) {
	dataDir := processDataDir(p, r)
	if _, err := localStatus(ctx, p, dataDir); err == nil && len(r.Written) > 0 {
		return nil, errors.New("the node is still running with its previous configuration; stop it first")
	} else if err == nil {
		return func() error { return nil }, nil
	}
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	if s.Log = filepath.Join(filepath.Dir(p.ConfigFile), "relay.log"); p.ConfigFile == serviceConfig && os.Geteuid() == 0 {
		s.Log = "/var/log/bucket-relay.log"
	}
	log, err := os.OpenFile(s.Log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }() // the node has its own descriptor
	before, err := log.Stat()
	if err != nil {
		return nil, err
	}
	node := exec.Command(program, "start", "--config", p.ConfigFile) // outlives this command
	node.Dir, node.Stdout, node.Stderr, node.SysProcAttr = filepath.Dir(p.ConfigFile), log, log, detached(p.Owner)
	for _, variable := range os.Environ() {
		if !strings.HasPrefix(variable, "BUCKET_RELAY_") { // these would override the new configuration
			node.Env = append(node.Env, variable)
		}
	}
	node.Env = append(node.Env, "BUCKET_RELAY_DATA_DIR="+dataDir)
	if err := node.Start(); err != nil {
		return nil, err
	}
	s.PID = node.Process.Pid
	exited := make(chan error, 1)
	go func() { exited <- node.Wait() }() // ends with the node or with this process
	return func() error {
		select {
		case err := <-exited:
			text, _ := os.ReadFile(s.Log) // the message names the file
			return fmt.Errorf("the node has stopped (%v); %s says:\n%s", err, s.Log, strings.TrimSpace(string(text[min(before.Size(), int64(len(text))):])))
		default:
			return nil
		}
	}, nil
}

// dataDir returns the data directory of the started node.
func (o launchOptions) dataDir(p setup.Plan, r setup.Result) string {
	if o.useSystemd {
		return r.Config.DataDir
	}
	return processDataDir(p, r)
}

// processDataDir returns the data directory of a node that runs without systemd. The default depends on its user.
func processDataDir(p setup.Plan, r setup.Result) string {
	switch {
	case p.DataDir != "" || p.Owner != nil && p.Owner.Name == setup.ServiceUser:
		return r.Config.DataDir
	case p.Owner != nil:
		return config.DefaultDataDir(func(name string) string { return map[string]string{"HOME": p.Owner.Home}[name] }, p.Owner.UID)
	}
	return config.DefaultDataDir(os.Getenv, os.Geteuid())
}

// localStatus returns the status of the plan's node. It fails if another node has the address.
func localStatus(ctx context.Context, p setup.Plan, dataDir string) (httpapi.Status, error) {
	var access httpapi.Access
	if p.IsMember() {
		raw, err := os.ReadFile(filepath.Join(dataDir, datadir.TokenFile))
		if err != nil {
			return httpapi.Status{}, err
		}
		token := strings.TrimSpace(string(raw))
		identity, _, err := keyring.FromToken(token)
		if err != nil {
			return httpapi.Status{}, err
		}
		access = tokenAccess(token, identity, nil, nil)
	}
	client, err := httpapi.NewClientWith(access, p.LocalAddress())
	if err != nil {
		return httpapi.Status{}, err
	}
	defer client.Close()
	status, err := client.Status(ctx)
	if id, _ := datadir.ReadIdentity(filepath.Join(dataDir, datadir.IdentityFile)); err == nil && string(id.NodeID) != status.NodeID {
		err = fmt.Errorf("another node, %s, listens on %s", status.Name, p.LocalAddress())
	}
	return status, err
}

// pageAddress returns the URL of the node's web page.
func pageAddress(p setup.Plan) string {
	if !p.IsMember() {
		return "http://" + p.LocalAddress() + "/"
	}
	_, port, _ := net.SplitHostPort(p.LocalAddress()) // the loader has accepted it
	return "https://" + net.JoinHostPort(p.Advertise, port) + "/"
}
