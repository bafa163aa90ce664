package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sync/errgroup"

	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// nodeFiles are the configuration files of both nodes, with default settings. The format arguments are
// relay.ports, whether the outbox is ordered, and further settings of the collector.
var nodeFiles = map[string]string{
	"uploader.yaml": `name: uploader
data_dir: data-uploader
http: 127.0.0.1:%[1]d
log_level: warn
network: { static: static.yaml }
uploaders: [ { name: outbox, spool: outbox, ordered: %[4]t, settle: 1s, nexthop: [ { match: '', cluster: inbox } ] } ]
`,
	"collector.yaml": `name: collector
data_dir: data-collector
http: 127.0.0.1:%[2]d
log_level: warn
network: { static: static.yaml }
collectors: [ { cluster: inbox, id: inbox_1, spool: inbox%[5]s } ]
`,
	"static.yaml": "clusters: { inbox: [ { id: inbox_1, address: 127.0.0.1, port: %[3]d } ] }\n",
}

// keyFile holds the network key. The nodes use it only if Config.Key is set.
const keyFile = "network.key"

// relay is an uploader and a collector in one directory. A file moves from source through outbox and
// queue to inbox. The files of a prefilled workload start in outbox. A consumer moves files on to consumed.
type relay struct {
	dir, source, outbox, queue, inbox, consumed string
	ports                                       []any // uploader's admin API, collector's admin API, collector inbox_1
}

// newRelay creates the directories in dir and writes the configuration of both nodes.
func newRelay(dir string, ordered bool, collectorSettings string) (*relay, error) {
	r := &relay{
		dir:      dir,
		source:   filepath.Join(dir, "source"),
		outbox:   filepath.Join(dir, "outbox"),
		queue:    filepath.Join(dir, "outbox", ".relay", "queues", "inbox@inbox_1"),
		inbox:    filepath.Join(dir, "inbox"),
		consumed: filepath.Join(dir, "consumed"),
	}
	if err := errors.Join(os.Mkdir(r.source, 0o750), os.Mkdir(r.outbox, 0o750),
		os.Mkdir(r.inbox, 0o750), os.Mkdir(r.consumed, 0o750)); err != nil {
		return nil, err
	}
	for range nodeFiles {
		l, err := reservePort()
		if err != nil {
			return nil, err
		}
		defer func() { _ = l.Close() }() // stays open until all ports are chosen, so that they differ
		r.ports = append(r.ports, l.Addr().(*net.TCPAddr).Port)
	}
	d, err := disk.Open(dir)
	if err != nil {
		return nil, err
	}
	defer func() { _ = d.Close() }()
	for name, text := range nodeFiles {
		if err := disk.ReplaceFile(d, name,
			fmt.Appendf(nil, text, r.ports[0], r.ports[1], r.ports[2], ordered, collectorSettings), 0o640); err != nil {
			return nil, err
		}
	}
	return r, disk.ReplaceFile(d, keyFile, []byte(keyring.NewKey(time.Now()).Secret()+"\n"), 0o600)
}

// reservePort listens on a free port below the ephemeral range. The kernel could give an ephemeral port to another socket
// before the node listens on it.
func reservePort() (l net.Listener, err error) {
	const first, count = 31800, 960
	const attempts = 100
	for range attempts {
		if l, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", first+rand.IntN(count))); err == nil {
			return l, nil
		}
	}
	return nil, err
}

// relay sends the workload through two new nodes in dir and records the time taken.
func (m measurement) relay(ctx context.Context, dir string) error {
	step, settings := "relay", ""
	if m.isDefault {
		step = "relay with default settings"
	} else if m.w.againstDefault() {
		settings = ", acknowledge: processed"
	}
	r, err := newRelay(dir, m.w.isOrdered(), settings)
	if err != nil {
		return err
	}
	m.step("creating files")
	files := r.source
	if m.w.prefilled() {
		files = r.outbox
	}
	if err := m.files.create(ctx, files); err != nil {
		return err
	}
	m.step(step)
	if err := m.runNodes(ctx, r); err != nil {
		return err
	}
	took := m.results()
	took.Arrived = m.w.Files
	took.ByRun = took.Seconds
	if m.w.hasConsumer() {
		return m.files.check(r.consumed)
	}
	return m.files.check(r.inbox)
}

// runNodes runs both nodes until all files have arrived. The clock starts when both nodes are ready
// or, for a prefilled workload, when the uploader starts.
func (m measurement) runNodes(ctx context.Context, r *relay) (err error) {
	nodes, running := errgroup.WithContext(ctx) // running is canceled when a node fails
	ctx, stop := context.WithCancel(running)
	defer func() {
		stop()
		nodesErr := nodes.Wait()
		err = cmp.Or(err, nodesErr)
	}()
	took := m.results()
	begin := time.Now()
	if err := m.start(ctx, nodes, r, "collector", &took.Collector); err != nil {
		return err
	}
	if err := awaitReady(ctx, r.ports[1]); err != nil {
		return err
	}
	collectorReady := time.Since(begin)
	begin = time.Now()
	if err := m.start(ctx, nodes, r, "uploader", &took.Uploader); err != nil {
		return err
	}
	g, both := errgroup.WithContext(ctx)
	if m.w.prefilled() {
		g.Go(func() error { return m.send(both, r, begin) })
	}
	g.Go(func() error {
		err := awaitReady(both, r.ports[0])
		took.ReadySeconds = append(took.ReadySeconds, max(collectorReady, time.Since(begin)).Seconds())
		return err
	})
	if err := g.Wait(); err != nil || m.w.prefilled() {
		return err
	}
	return m.send(ctx, r, time.Now())
}

// nodeTimeout limits how long a node may take to become ready, or to exit after SIGTERM. A busy node
// gives its requests ten seconds and then waits for a final sync.
const nodeTimeout = time.Minute

// command returns a command of the binary, without the environment variables that could change its
// configuration. When ctx ends, the process gets SIGTERM.
func (m measurement) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, m.cfg.Binary, args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(e string) bool { return strings.HasPrefix(e, "BUCKET_RELAY_") })
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = nodeTimeout
	return cmd
}

// start starts a node, and adds a goroutine that waits for it to the given errgroup. The node's warnings go to standard
// error. When ctx ends, the node gets SIGTERM, and its resource usage is recorded in the given
// Usage.
func (m measurement) start(ctx context.Context, nodes *errgroup.Group, r *relay, name string, used *Usage) error {
	cmd := m.command(ctx, "start", "--config", filepath.Join(r.dir, name+".yaml"))
	if m.cfg.Key {
		cmd.Env = append(cmd.Env, "BUCKET_RELAY_KEY_FILE="+filepath.Join(r.dir, keyFile))
	}
	if m.cfg.ProfileDir != "" {
		file := fmt.Sprintf("%s-%d-%s.pprof", m.w.Name, m.run+1, name)
		if m.isDefault {
			file = "default-" + file
		}
		cmd.Env = append(cmd.Env, "BUCKET_RELAY_CPUPROFILE="+filepath.Join(m.cfg.ProfileDir, file))
	}
	cmd.Stderr = os.Stderr
	cmd.Cancel = func() error {
		used.PeakRSS = append(used.PeakRSS, peakRSS(cmd.Process.Pid))
		return cmd.Process.Signal(syscall.SIGTERM)
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start the %s: %w", name, err)
	}
	nodes.Go(func() error {
		_ = cmd.Wait() // ProcessState has the result
		if state := cmd.ProcessState; ctx.Err() == nil || !state.Success() {
			return fmt.Errorf("%w: the %s exited: %s", ErrStalled, name, state)
		}
		used.CPUSeconds = append(used.CPUSeconds, (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds())
		return nil
	})
	return nil
}

// awaitReady waits until the node whose admin API is on port is ready. The probe needs no token.
func awaitReady(ctx context.Context, port any) error {
	ctx, cancel := context.WithTimeoutCause(ctx, nodeTimeout, fmt.Errorf("%w: a node is not ready after %v", ErrStalled, nodeTimeout))
	defer cancel()
	probe, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://127.0.0.1:%d/readyz", port), nil)
	if err != nil {
		return err
	}
	direct := &http.Transport{DisableKeepAlives: true}
	return pollUntil(ctx, pollInterval, func() (bool, error) {
		resp, err := direct.RoundTrip(probe)
		if err != nil {
			return false, nil // not listening yet
		}
		return resp.StatusCode == http.StatusOK, resp.Body.Close()
	})
}

// peakRSS returns the peak resident memory of a running process in bytes, or 0 without /proc. The
// rusage of an exited process is unsuitable, because it includes the memory of the parent.
func peakRSS(pid int) float64 {
	proc, _ := procfs.NewProc(pid)
	status, _ := proc.NewStatus()
	return float64(status.VmHWM)
}
