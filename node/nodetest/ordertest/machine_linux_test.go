package ordertest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/node/sending/httplink"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

var quiet = slog.New(slog.DiscardHandler)

// faults makes the random choices of one run and counts the faults. It is safe for concurrent use.
type faults struct {
	mu       sync.Mutex
	rng      *rand.Rand
	over     bool
	injected map[string]int
}

func (f *faults) intN(n int) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.rng.IntN(n)
}

// strikes reports whether a step fails, which happens once in n times until the faults end.
func (f *faults) strikes(step string, n int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.over || f.rng.IntN(n) != 0 {
		return false
	}
	f.injected[step]++
	return true
}

// end stops the faults and returns their numbers by step.
func (f *faults) end() map[string]int {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.over = true
	return f.injected
}

// machine is a disk with the programs that use it. They crash and start together.
type machine struct {
	t        *testing.T
	faults   *faults
	root     string
	disk     *disktest.Disk
	crashed  atomic.Bool
	outboxes []string
	programs []func() (stop func(), err error)
	running  []func()
}

func newMachine(t *testing.T, f *faults) *machine {
	m := &machine{t: t, faults: f, root: disktest.MemDir(t), disk: disktest.New(t)}
	t.Cleanup(m.stop)
	return m
}

func (m *machine) mkdir(name string) string {
	dir := filepath.Join(m.root, name)
	if err := os.Mkdir(dir, 0o750); err != nil {
		m.t.Fatal(err)
	}
	return dir
}

// failDisk chooses the fault of a disk operation. Renames and shared syncs decide the order, so they
// fail more often than the other operations.
func (m *machine) failDisk(op disktest.Op) error {
	rarity := 150
	if op.Kind == "rename" || op.Kind == "dirsync" || op.Kind == "syncall" {
		rarity = 30
	}
	if !m.faults.strikes("disk "+op.Kind, rarity) {
		return nil
	}
	err := []error{syscall.EIO, syscall.ENOSPC, disktest.ErrPowerCut}[m.faults.intN(3)]
	if errors.Is(err, disktest.ErrPowerCut) {
		m.crashed.Store(true)
	}
	return err
}

func (m *machine) stop() {
	for _, stop := range slices.Backward(m.running) {
		stop()
	}
	m.running = nil
}

// restart ends the programs as a kill or a power cut would, and starts them again. Their recovery is
// subject to faults too.
func (m *machine) restart() {
	nodetest.Eventually(m.t, "a start", func() (bool, string) {
		m.disk.CutPower()
		m.stop()
		if m.disk.Revive(); m.faults.strikes("power cut", 2) {
			m.disk.Restore(rand.New(rand.NewPCG(uint64(m.faults.intN(1000)), 0)), m.root)
			m.restoreChangeTimes()
		}
		m.crashed.Store(false)
		m.disk.FailWhen(m.failDisk)
		for _, start := range m.programs {
			stop, err := start()
			if err != nil {
				return false, err.Error()
			}
			m.running = append(m.running, stop)
		}
		return true, ""
	})
}

// restoreChangeTimes makes the change times in the outboxes ascend with the names again. A real power
// cut restores the time of a file whose claim is lost, but the simulation renames the file back.
func (m *machine) restoreChangeTimes() {
	for _, dir := range m.outboxes {
		entries, err := os.ReadDir(dir)
		for _, e := range entries {
			if e.Type().IsRegular() {
				err = errors.Join(err, os.Chmod(filepath.Join(dir, e.Name()), 0o640))
			}
		}
		if err != nil {
			m.t.Fatal(err)
		}
	}
}

// rules sends a file to the collectors that a function selects. Each has a cluster of its own.
type rules func(name string) []*collector

func (r rules) Named() []fsm.ClusterName { return nil }

func (r rules) Clusters(name string, _ int64) (clusters []fsm.ClusterName, reason intake.Reason) {
	for _, c := range r(name) {
		clusters = append(clusters, c.cluster.Name)
	}
	return clusters, reason
}

// addUploader runs an ordered outbox in dir. Its small limits make listings and scans take several steps.
func (m *machine) addUploader(dir string, route rules, to ...*collector) {
	table := fsm.Table{Index: 1, Clusters: map[fsm.ClusterName]fsm.Cluster{}}
	for _, c := range to {
		table.Clusters[c.cluster.Name] = c.cluster
	}
	bounds := intake.DefaultBounds
	bounds.Sorted, bounds.Chunk = 16, 4
	m.outboxes = append(m.outboxes, dir)
	m.programs = append(m.programs, func() (func(), error) {
		ob, err := outbox.Open(m.t.Context(), outbox.Config{
			Dir: dir, OpenDir: m.disk.Open, Limits: outbox.Limits{Names: 24, Items: 8, Chunk: 4, Read: 8},
			Config: intake.Config{Ordered: true, Watch: true, Ready: intake.Rename, Settle: 5 * time.Millisecond, Bounds: bounds},
		})
		if err != nil {
			return nil, err
		}
		links := httplink.NewPool(httplink.Config{})
		u := delivery.Open(delivery.Config{MaxConn: 8, MaxLoaded: 256, Network: func() string { return "" }, Logger: quiet},
			ob, links.Open, delivery.Routes{Rules: route, Table: table})
		return func() {
			ended, cancel := context.WithCancel(context.Background())
			cancel()
			_ = errors.Join(u.Close(ended), ob.Close()) // the disk has failed
			links.Close()
		}, nil
	})
}

// addEach runs `each --ordered` with one ordering key per name suffix. It always ends cleanly: package
// each tests its own recovery.
func (m *machine) addEach(cfg each.Config) {
	cfg.Ordered, cfg.Key, cfg.Parallel, cfg.Tries, cfg.Grace = true, `-(key\d+)`, 3, 1, time.Minute
	cfg.Stderr, cfg.Report, cfg.OnError = io.Discard, func(each.Result) {}, func(error) {}
	m.programs = append(m.programs, func() (func(), error) {
		ctx, cancel := context.WithCancel(context.Background())
		var err error // an injected fault may end the run
		started, ended, cfg := make(chan struct{}), make(chan struct{}), cfg
		cfg.OnStart = func() { close(started) }
		go func() { err = each.Run(ctx, context.Background(), cfg); close(ended) }()
		select {
		case <-started:
			return func() { cancel(); <-ended }, nil
		case <-ended:
			cancel()
			return nil, err
		}
	})
}

// protocol is what a collector supports.
type protocol int

const (
	compactBatches protocol = iota
	multipartBatches
)

// collector is a numbered inbox behind a faulty network.
type collector struct {
	dir      string
	cluster  fsm.Cluster
	faults   *faults
	protocol protocol
	inbox    atomic.Pointer[inbox.Inbox]
	endpoint *transfer.Collector
	late     sync.WaitGroup // requests that arrive after their sender has given up

	mu       sync.Mutex
	appeared []string // the names that were renamed into the inbox
}

func (m *machine) addCollector(name string, speaks protocol) *collector {
	c := &collector{dir: m.mkdir(name), faults: m.faults, protocol: speaks}
	c.endpoint = transfer.NewCollector(transfer.CollectorConfig{
		ID: name, Logger: quiet, Network: func() string { return "" }, Inbox: func() transfer.Inbox { return c.inbox.Load() },
	})
	server := httptest.NewServer(c)
	m.t.Cleanup(func() { server.CloseClientConnections(); server.Close(); c.late.Wait() })
	c.cluster = fsm.Cluster{Name: fsm.ClusterName(name), Mode: fsm.ModeAll, Collectors: []fsm.Collector{
		{ID: fsm.CollectorID(name), Address: "127.0.0.1", Port: server.Listener.Addr().(*net.TCPAddr).Port, State: fsm.StateActive},
	}}
	m.programs = append(m.programs, func() (func(), error) {
		in, err := inbox.Open(m.t.Context(), inbox.Config{Dir: c.dir, Numbered: true, ReserveBytes: 1, OpenDir: func(path string) (disk.Dir, error) {
			d, err := m.disk.Open(path)
			return &observedDir{d, c}, err
		}})
		if err != nil {
			return nil, err
		}
		c.inbox.Store(in)
		return func() { _ = in.Close() }, nil // the disk has failed
	})
	return c
}

// ServeHTTP passes a request to the collector, unless the network fails before, during or after that.
func (c *collector) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil || c.faults.strikes("request lost", 25) {
		panic(http.ErrAbortHandler)
	}
	r = r.Clone(context.Background())
	cut := len(body) > 0 && c.faults.strikes("request cut", 12)
	if cut {
		body = body[:c.faults.intN(len(body))]
	} else if at := c.faults.intN(len(body) + 1); bytes.Contains(body[at:], filler) && c.faults.strikes("content corrupted", 8) {
		body[at+bytes.Index(body[at:], filler)+len(filler)/2]++
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	response := httptest.NewRecorder()
	if c.faults.strikes("request delayed", 20) {
		c.late.Go(func() {
			<-time.After(time.Duration(c.faults.intN(30)) * time.Millisecond)
			c.endpoint.ServeHTTP(response, r)
		})
		panic(http.ErrAbortHandler)
	}
	if c.endpoint.ServeHTTP(response, r); cut || c.faults.strikes("response lost", 15) {
		panic(http.ErrAbortHandler)
	}
	for name, values := range response.Header() {
		if name != "Accept-Post" || c.protocol == compactBatches {
			w.Header()[name] = values
		}
	}
	w.WriteHeader(response.Code)
	_, _ = w.Write(response.Body.Bytes()) // the sender may have crashed
}

// names returns the files in the order of their first appearance, without their numbers. It also
// checks that the numbers rise. A file appears again only if a power cut has undone its rename.
func (c *collector) names(t *testing.T) (names []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var highest uint64
	for _, numbered := range c.appeared {
		number, name, _ := spool.SplitNumberedName(numbered)
		if slices.Contains(names, name) {
			continue
		}
		if number < highest {
			t.Fatalf("%s: %s appeared after the number %d", c.cluster.Name, numbered, highest)
		}
		names, highest = append(names, name), number
	}
	return names
}

// observedDir records the files that are renamed into a collector's inbox.
type observedDir struct {
	disk.Dir
	c *collector
}

func (d *observedDir) Unwrap() disk.Dir { return d.Dir }

func (d *observedDir) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	if err != nil {
		return nil, err
	}
	return &observedDir{sub, d.c}, nil
}

func (d *observedDir) RenameNew(name string, to disk.Dir, newName string) error {
	d.c.mu.Lock()
	defer d.c.mu.Unlock()
	err := d.Dir.RenameNew(name, to, newName)
	if err == nil && strings.Contains(newName, "-key") {
		d.c.appeared = append(d.c.appeared, newName)
	}
	return err
}
