package direct

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/node/routing"
	"github.com/bucket-relay/bucket-relay/spool"
)

// Config says where a [Sender] delivers and how long it tries. Names of
// clusters and collectors are plain strings here and in what it reports, as on
// the wire: those who call it do not know package fsm.
type Config struct {
	Source  Source // who knows the collectors; needed
	Cluster string // the name of the target; needed
	// Timeout is how long a collector may fail without getting further before
	// it is given up. 0 gives up at the first failure that no other collector
	// can make good.
	Timeout time.Duration
	// Parallel is how many files are under way at once. Less than 1 means 1.
	Parallel int
	// Access is what collectors want to see.
	Access httpapi.Access
}

// Source knows the clusters of the network: a running node, behind an
// [httpapi.Client]. It must be safe for concurrent use.
type Source interface {
	// Clusters returns the table as it is now, when index and wait are 0.
	Clusters(ctx context.Context, index uint64, wait time.Duration) (httpapi.Clusters, error)
	// Addr says who answers, for errors.
	Addr() string
}

// Progress is told how a delivery goes on, by several goroutines at once.
// Each call holds up the file that it is about, so it should return quickly.
type Progress interface {
	// Expect says how many bytes there are to send: first of all, and once.
	Expect(bytes int64)
	// Reading says how far a file has been read for its digest, in bytes.
	Reading(file string, upTo, size int64)
	// Moved says that so many more bytes were sent. It is negative when an
	// attempt begins again further back than the last one came.
	Moved(bytes int64)
	// Waits says that an attempt failed and that the next follows after pause.
	Waits(file string, collector string, err error, pause time.Duration)
}

// Result is what became of one file. Its JSON is for programs: names keep their meaning.
type Result struct {
	File     string             `json:"file"`           // as it was given
	Name     string             `json:"name,omitempty"` // as it was sent; empty if the file could not be read
	Cluster  string             `json:"cluster"`        // where it was to go
	Size     int64              `json:"size"`
	SHA256   string             `json:"sha256,omitempty"` // in hexadecimal
	Receipts []transfer.Receipt `json:"receipts"`         // of those that have it, sorted by collector; never nil
	Errors   map[string]string  `json:"errors,omitempty"` // by collector, why the others do not; "" stands for the file itself
	Took     time.Duration      `json:"-"`
	// PossibleDuplicate reports that the file failed over while in doubt, so a second collector may have it.
	PossibleDuplicate bool `json:"possible_duplicate,omitempty"`
}

// Arrived reports whether every collector that was to get the file has acknowledged it.
func (r Result) Arrived() bool { return len(r.Errors) == 0 }

// Sender hands files to the collectors of one cluster. It is safe for concurrent use.
type Sender struct {
	cfg    Config
	sender *transfer.Sender

	mu      sync.Mutex // guards what follows; held while the source is asked
	cluster fsm.Cluster
	network string                        // that it is of; "" in a static one
	asked   time.Time                     // when the source said so
	failing map[fsm.CollectorID]time.Time // since when every attempt has failed without getting further
}

// Open looks the cluster up, so that a wrong name is told before any file
// is touched, and returns a sender for it. The caller closes it.
//
// The error is that of the source, or says which clusters there are.
func Open(ctx context.Context, cfg Config) (*Sender, error) {
	s := &Sender{cfg: cfg, failing: make(map[fsm.CollectorID]time.Time)}
	if err := s.lookLocked(ctx); err != nil {
		return nil, err
	}
	s.sender = transfer.NewSender("", 0, cfg.Access)
	return s, nil
}

// Close drops the connections to the collectors. It may be called once no Send
// is running.
func (s *Sender) Close() { s.sender.Close() }

// Send hands over files, some of them at once, and reports whether every one
// arrived.
//
// done is called for each file when it is over, by several goroutines at once
// and in no order. Send returns when all of that has returned. When ctx ends,
// what is not acknowledged yet fails.
func (s *Sender) Send(ctx context.Context, files []string, progress Progress, done func(Result)) bool {
	var group errgroup.Group
	group.SetLimit(max(1, s.cfg.Parallel))
	var expected int64
	for n, path := range files {
		if stat, err := statRegular(path); err == nil {
			copies, _ := s.recipients(ctx, path, n)
			expected += stat.Size() * int64(len(copies))
		}
	}
	progress.Expect(expected)
	run := strings.ToLower(rand.Text()) // 128 random bits name this call in the ids
	for n, path := range files {
		group.Go(func() error {
			r := s.sendFile(ctx, path, n, fmt.Sprintf("send-%s-%d", run, n+1), progress)
			done(r)
			if !r.Arrived() {
				return errors.New(path)
			}
			return nil
		})
	}
	return group.Wait() == nil
}

// sendFile hands one file, the n-th, to all that are to get it, side by side. id is its
// Idempotency-Key, the same for every collector.
func (s *Sender) sendFile(ctx context.Context, path string, n int, id string, progress Progress) Result {
	start := time.Now()
	r := Result{File: path, Cluster: s.cfg.Cluster, Receipts: []transfer.Receipt{}, Errors: make(map[string]string)}
	var mu sync.Mutex // guards r
	fail := func(who fsm.CollectorID, err error) {
		if ctx.Err() != nil {
			err = errInterrupted
		}
		r.Errors[string(who)] = err.Error()
	}
	f, err := openFile(ctx, path, progress)
	if err != nil {
		if pe, ok := errors.AsType[*fs.PathError](err); ok {
			err = pe.Err // the path is known
		}
		fail("", err)
		return r
	}
	defer func() { _ = f.Close() }() // only ever read
	r.Name, r.Size, r.SHA256 = f.stat.Name(), f.stat.Size(), f.digest.String()
	if err := spool.CheckName(r.Name); err != nil {
		fail("", err)
		return r
	}
	copies, err := s.recipients(ctx, r.Name, n)
	if err != nil {
		fail("", err)
	}
	var wg sync.WaitGroup
	for _, choice := range copies {
		wg.Go(func() {
			c := oneCopy{Sender: s, file: f, id: id, progress: progress, choice: choice}
			receipt, err := c.run(ctx)
			mu.Lock()
			defer mu.Unlock()
			r.PossibleDuplicate = r.PossibleDuplicate || c.duplicate
			if err != nil {
				fail(c.to().ID, err)
				return
			}
			r.Receipts = append(r.Receipts, receipt)
		})
	}
	wg.Wait()
	slices.SortFunc(r.Receipts, func(a, b transfer.Receipt) int { return cmp.Compare(a.Collector, b.Collector) })
	r.Took = time.Since(start)
	return r
}

// tableFresh is for how long a sender takes the table that it got for true.
const tableFresh = time.Second

// lookLocked asks the source for the cluster, unless it did just now.
func (s *Sender) lookLocked(ctx context.Context) error {
	if time.Since(s.asked) < tableFresh {
		return nil
	}
	answer, err := s.cfg.Source.Clusters(ctx, 0, 0)
	if err != nil {
		return err
	}
	cluster, ok := answer.Clusters[s.cfg.Cluster]
	if !ok {
		known := cmp.Or(strings.Join(slices.Sorted(maps.Keys(answer.Clusters)), ", "), "none")
		return fmt.Errorf("no such cluster: %s; the node at %s knows %s", s.cfg.Cluster, s.cfg.Source.Addr(), known)
	}
	// What a newer node says of the others is no concern of this program.
	table, err := httpapi.Clusters{Clusters: map[string]httpapi.Cluster{s.cfg.Cluster: cluster}}.Table()
	if err != nil {
		return err
	}
	s.cluster, s.network, s.asked = table.Clusters[fsm.ClusterName(s.cfg.Cluster)], answer.NetworkID, time.Now()
	return nil
}

// recipients lists who is to get a file, the n-th of a call: for each copy the
// collectors that may get it, the preferred one first; there is at least one. It decides
// as an uploader does.
func (s *Sender) recipients(ctx context.Context, name string, n int) ([][]fsm.Collector, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.lookLocked(ctx) // if it can't tell, what it said last is good enough
	draining := func(c fsm.Collector) bool { return c.State == fsm.StateDraining }
	active := slices.DeleteFunc(slices.Clone(s.cluster.Collectors), draining)
	if len(active) == 0 {
		return nil, fmt.Errorf("cluster %s has no collector that takes new files", s.cfg.Cluster)
	}
	switch s.cluster.Mode {
	case fsm.ModeOne: // in turns, and who fails last
		first := n % len(active)
		active = slices.Concat(active[first:], active[:first])
		slices.SortStableFunc(active, func(a, b fsm.Collector) int { return s.failing[a.ID].Compare(s.failing[b.ID]) })
	case fsm.ModeKey:
		prefer := routing.Prefer(routing.KeyOf(s.cluster, name))
		slices.SortFunc(active, func(a, b fsm.Collector) int { return prefer(a.ID, b.ID) })
	default:
		return slices.Collect(slices.Chunk(active, 1)), nil
	}
	return [][]fsm.Collector{active}, nil
}
