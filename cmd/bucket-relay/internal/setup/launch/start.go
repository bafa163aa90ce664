package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/credentials"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// Options say how a node is started.
type Options struct {
	UseService bool // start the service instead of a background process
	Offline    bool // do not wait for the network
	// ReadyWait is how long an offline node may take to become ready after its first response.
	ReadyWait time.Duration
}

// peerWait is how long a member looks for the other members of a new network before Start returns without them.
const peerWait = 3 * time.Second

// startTimeout limits the wait for a started node.
const startTimeout = time.Minute

// ErrNotReady is returned by Start if the wait has ended. The node keeps running, and Start also describes it.
var ErrNotReady = errors.New("the node is running but not ready yet")

// Started describes the node that --start has started.
type Started struct {
	Ready bool   `json:"ready"`
	Page  string `json:"page"`
	PID   int    `json:"pid,omitempty"` // only without the service
	Log   string `json:"log,omitempty"` // only without systemd
	// Program is the copy that the service runs on Windows.
	Program string `json:"program,omitempty"`

	// WaitsFor says why the node is not ready.
	WaitsFor string `json:"waits_for,omitempty"`

	Condition spool.Condition `json:"-"`
}

// Start starts the configured node as the service, or else as a background process, and
// waits until it is ready. An offline node only has to respond, and so does a member whose expected peers do not run yet.
func Start(ctx context.Context, p setup.Plan, r setup.Result, o Options) (*Started, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	s := &Started{Page: p.PageAddress()}
	var stopped func() error
	var err error
	if o.UseService {
		s.Log = service.Paths().LogFile
		s.Program = service.Paths().Program
		err = service.Local().Enable(ctx, len(r.Written) > 0) // it may be running with the previous configuration
		stopped = func() error { return service.Local().CheckRunning(ctx) }
	} else {
		stopped, err = s.startProcess(ctx, p, r)
	}
	if err != nil {
		return nil, err
	}
	return s.await(ctx, o, func() (progress, error) { return queryProgress(ctx, p, o.DataDir(p, r)) }, stopped)
}

// progress is the status of a node that starts.
type progress struct {
	httpapi.Status
	lacksPeers  bool // fewer members run than bootstrap_expect
	hasOtherKey bool // see httpapi.CauseOtherKey
}

// await polls the node's status until the node has started, has stopped, or ctx ends.
func (s *Started) await(ctx context.Context, o Options, query func() (progress, error), stopped func() error) (*Started, error) {
	var backoff retry.Backoff
	var firstResponse time.Time
	for {
		status, err := query()
		if err == nil {
			firstResponse = cmp.Or(firstResponse, time.Now())
			waited := time.Since(firstResponse)
			if status.hasOtherKey && waited >= peerWait { // waiting cannot help
				return s, fmt.Errorf("%w: %s\nIf this machine has the wrong network key, repeat the command with the right one and --force", ErrNotReady, status.Why)
			}
			hasWaited := o.Offline && waited >= o.ReadyWait
			isEarly := status.lacksPeers && waited >= peerWait
			if isEarly {
				s.WaitsFor = status.Reason
			}
			if status.Ready || hasWaited || isEarly {
				s.Ready = status.Ready
				s.Condition = status.Condition()
				return s, nil
			}
		}
		if err := stopped(); err != nil {
			return nil, err
		}
		if !await.Sleep(ctx, backoff.Next(retry.Poll)) {
			if errors.Is(ctx.Err(), context.Canceled) {
				return s, fmt.Errorf("interrupted; %w", ErrNotReady)
			}
			cause := cmp.Or(err, errors.New(status.Reason))
			return s, fmt.Errorf("%w: %w\nThe node retries by itself, so you need not repeat this command", ErrNotReady, cause)
		}
	}
}

// startProcess starts the node in the background, unless it is running. The function that it returns
// fails once the node has exited.
func (s *Started) startProcess(ctx context.Context, p setup.Plan, r setup.Result) (stopped func() error, err error) {
	dataDir := p.ProcessDataDir(r)
	if _, err := queryProgress(ctx, p, dataDir); err == nil && len(r.Written) > 0 {
		return nil, errors.New("the node is still running with its previous configuration; stop it first, and then repeat the command")
	} else if err == nil {
		return func() error { return nil }, nil
	}
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	s.Log = LogFile(p.ConfigFile)
	log, err := safepath.OpenFile(s.Log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }() // the node has its own descriptor
	before, err := log.Stat()
	if err != nil {
		return nil, err
	}
	node := exec.Command(program, "start", "--config", p.ConfigFile) // outlives this command
	node.Dir = filepath.Dir(p.ConfigFile)
	node.Stdout = log
	node.Stderr = log
	node.SysProcAttr = detached(p.Owner)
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
			text, _ := safepath.ReadFile(s.Log) // the message names the file
			return fmt.Errorf("the node has stopped (%v); %s says:\n%s", err, s.Log, strings.TrimSpace(string(text[min(before.Size(), int64(len(text))):])))
		default:
			return nil
		}
	}, nil
}

// LogFile returns the log of a node that runs as a background process.
func LogFile(configFile string) string {
	if configFile == setup.ServiceConfig && os.Geteuid() == 0 {
		return "/var/log/bucket-relay.log"
	}
	return filepath.Join(filepath.Dir(configFile), "relay.log")
}

// DataDir returns the data directory of the started node.
func (o Options) DataDir(p setup.Plan, r setup.Result) string {
	if o.UseService {
		return r.Config.DataDir
	}
	return p.ProcessDataDir(r)
}

// queryProgress returns the status of the plan's node. It fails if another node has the address.
func queryProgress(ctx context.Context, p setup.Plan, dataDir string) (progress, error) {
	client, status, err := connectLocal(ctx, setup.LocalAddress(p.HTTP), dataDir, p.IsMember())
	if err != nil {
		return progress{}, err
	}
	defer client.Close()
	if status.Ready || len(p.Seeds) == 0 {
		return progress{Status: status}, nil
	}
	list, _ := client.Problems(ctx) // without the list, the command waits as for any other cause
	hasOtherKey := slices.ContainsFunc(list.Problems, func(one httpapi.ListedProblem) bool {
		return one.Detail != nil && one.Detail.Cause == httpapi.CauseOtherKey
	})
	if hasOtherKey || p.Expect == 0 {
		return progress{Status: status, hasOtherKey: hasOtherKey}, nil
	}
	all, err := client.Members(ctx)
	running := slices.DeleteFunc(all.Members, func(m httpapi.Member) bool { return m.State != "alive" })
	return progress{Status: status, lacksPeers: len(running) < p.Expect}, err
}

// connectLocal returns a client for the node that has a data directory, and that node's status.
func connectLocal(ctx context.Context, address, dataDir string, hasKey bool) (*httpapi.Client, httpapi.Status, error) {
	access := httpapi.Access{LocalToken: credentials.LocalToken(dataDir)}
	raw, err := safepath.ReadFile(filepath.Join(dataDir, datadir.TokenFile))
	if hasKey && err != nil {
		return nil, httpapi.Status{}, err
	}
	if err == nil { // even without hasKey, because the node may have its network key from --key-file
		token := strings.TrimSpace(string(raw))
		identity, _, err := keyring.FromToken(token)
		if err != nil {
			return nil, httpapi.Status{}, err
		}
		access = credentials.ForToken(token, identity, nil, nil)
	}
	client, err := httpapi.NewClientWith(access, address)
	if err != nil {
		return nil, httpapi.Status{}, err
	}
	status, err := client.Status(ctx)
	if err != nil {
		client.Close()
		return nil, status, err
	}
	if id, _ := datadir.ReadIdentity(filepath.Join(dataDir, datadir.IdentityFile)); string(id.NodeID) != status.NodeID {
		client.Close()
		return nil, status, fmt.Errorf("another node, %s, listens on %s", status.Name, address)
	}
	return client, status, nil
}

// PlanService chooses the user of a node with the service's configuration, and whether the unit runs it.
func PlanService(ctx context.Context, p *setup.Plan, isUserChosen, starts bool) (useService bool) {
	hasUnit := service.Local().IsInstalled(ctx)
	p.IsUserChosen = isUserChosen
	if !isUserChosen {
		p.Owner = p.DefaultOwner(hasUnit)
	}
	_, err := os.Stat(service.UnitDir)
	suitsUnit := err == nil && p.Owner.Name == service.User // even if systemd is not running
	usesUnit := hasUnit && (starts || !isUserChosen || hasDropIn())
	if suitsUnit || usesUnit {
		p.DropIn = service.DropInFile
	}
	return starts && hasUnit
}

func hasDropIn() bool {
	_, err := os.Stat(service.DropInFile)
	return err == nil
}
