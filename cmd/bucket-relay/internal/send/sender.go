package send

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/compress"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/node/sending/httplink"
	"github.com/bucket-relay/bucket-relay/spool"
)

// Config configures a [Sender]. Cluster and collector names are plain strings throughout this
// package's API, as on the wire, because its callers do not import fsm.
type Config struct {
	Source  Source // provides the collectors; required
	Cluster string // name of the target cluster; required
	// Timeout is how long a collector may fail without progress before the sender gives up. With 0,
	// the sender gives up at the first failure for which no other collector can take over.
	Timeout time.Duration
	// Parallel is the number of uploads at a time. Small files may share an upload, unless it is 1. Values below 1 mean 1.
	Parallel int
	// Access holds the credentials to present to collectors.
	Access httpapi.Access
	// NoTokenRemedy tells the user what to do if a collector requires a token and Access has none.
	NoTokenRemedy string
	// Compress says when connections are compressed. The default is [compress.Auto].
	Compress compress.Mode
}

// Source provides the network's clusters. It is normally an [httpapi.Client] for a running node. It
// must be safe for concurrent use.
type Source interface {
	// Clusters returns the current table when index and wait are 0.
	Clusters(ctx context.Context, index uint64, wait time.Duration) (httpapi.Clusters, error)
	// Addr returns the source's address for error messages.
	Addr() string
}

// Progress receives progress reports from several goroutines concurrently. Each call blocks the
// file that it reports on, so it should return quickly.
type Progress interface {
	// Expect reports the total number of bytes to send. It is called before the other methods,
	// and again with the size of each file that a wait sends again.
	Expect(bytes int64)
	// Reading reports how many bytes of a file have been read to compute its digest.
	Reading(file string, upTo, size int64)
	// Moved reports the number of additional bytes sent. The number is negative when a retry starts
	// at an earlier offset.
	Moved(bytes int64)
	// Waits reports that an attempt failed and will be retried after pause.
	Waits(file string, collector string, err error, pause time.Duration)
}

// Result is the outcome for one file. Programs read its JSON encoding, so the field names must keep
// their meaning.
type Result struct {
	File     string            `json:"file"`           // path as given
	Name     string            `json:"name,omitempty"` // name as sent; empty if the file could not be read
	Cluster  string            `json:"cluster"`        // target cluster
	Size     int64             `json:"size"`
	SHA256   string            `json:"sha256,omitempty"` // in hexadecimal
	Receipts []Receipt         `json:"receipts"`         // sorted by collector; never nil
	Errors   map[string]string `json:"errors,omitempty"` // by collector; "" holds an error with the file itself
	Took     time.Duration     `json:"-"`
	// PossibleDuplicate reports that the file failed over while in doubt, so a second collector may have it.
	// It is also set if a wait has sent the file again.
	PossibleDuplicate bool `json:"possible_duplicate,omitempty"`
	// Processing is set by [Sender.Wait]. It has one entry for each receipt, in the same order.
	Processing []Processing `json:"processing,omitempty"`

	id     string // the idempotency key
	number int    // the file's index in the call of Send
	copies []*deliveredCopy
}

// summarize derives Receipts and PossibleDuplicate from the copies.
func (r *Result) summarize() {
	slices.SortFunc(r.copies, func(a, b *deliveredCopy) int { return cmp.Compare(a.receipt.Collector, b.receipt.Collector) })
	r.Receipts = make([]Receipt, len(r.copies))
	for i, c := range r.copies {
		r.Receipts[i] = c.receipt
		r.PossibleDuplicate = r.PossibleDuplicate || c.duplicate
	}
}

// Receipt is an alias for callers that may not import package spool.
type Receipt = spool.Receipt

// Arrived reports whether every intended collector has acknowledged the file.
func (r Result) Arrived() bool { return len(r.Errors) == 0 }

// Sender sends files to the collectors of one cluster. It is safe for concurrent use.
type Sender struct {
	cfg  Config
	pool *httplink.Pool

	mu           sync.Mutex // guards the fields below; held during requests to the source
	cluster      fsm.Cluster
	network      string                        // network id; empty in a static network
	fetchedAt    time.Time                     // when the cluster was last fetched
	failingSince map[fsm.CollectorID]time.Time // start of each collector's failures without progress
	retaining    []fsm.CollectorID             // the collectors whose receipts show acknowledge: processed
	links        map[link.Endpoint]*batchingLink
	workers      map[fsm.CollectorID]workerState
}

// Open returns a Sender for the configured cluster. It looks the cluster up first, so that a wrong
// name is reported before any file is read. The caller must close the Sender.
//
// Open returns the source's error or, if the cluster does not exist, an error that lists the known
// clusters.
func Open(ctx context.Context, cfg Config) (*Sender, error) {
	cfg.Parallel = max(1, cfg.Parallel)
	s := &Sender{
		cfg:          cfg,
		failingSince: make(map[fsm.CollectorID]time.Time),
		links:        make(map[link.Endpoint]*batchingLink),
		workers:      make(map[fsm.CollectorID]workerState),
	}
	if err := s.refreshLocked(ctx); err != nil {
		return nil, err
	}
	s.pool = httplink.NewPool(httplink.Config{Access: cfg.Access, Compress: cfg.Compress})
	return s, nil
}

// Close closes the connections to the collectors. It must not be called while Send is running.
func (s *Sender) Close() { s.pool.Close() }

// Send sends the files, and reports whether all of them arrived.
//
// It calls done as each file finishes, concurrently and in no particular order, and returns after
// the last call has returned. When ctx ends, all unacknowledged files fail.
func (s *Sender) Send(ctx context.Context, files []string, progress Progress, done func(Result)) bool {
	var expected int64
	sizes := make([]int64, len(files))
	for n, path := range files {
		if stat, err := statRegular(path); err == nil {
			copies, _ := s.recipients(ctx, path, n)
			sizes[n] = stat.Size()
			expected += stat.Size() * int64(len(copies))
		}
	}
	progress.Expect(expected)
	run := strings.ToLower(rand.Text()) // 128 random bits make this call's ids unique
	var group errgroup.Group
	inFlight := semaphore.NewWeighted(int64(s.cfg.Parallel) * filesPerRequest)
	for n, path := range files {
		weight := s.weightOf(sizes[n])
		_ = inFlight.Acquire(context.WithoutCancel(ctx), weight) // it cannot fail; each file needs its result
		group.Go(func() error {
			defer inFlight.Release(weight)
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

// sendFile sends the n-th file to all its recipients concurrently. id is the idempotency key, which
// is the same for every collector.
func (s *Sender) sendFile(ctx context.Context, path string, n int, id string, progress Progress) Result {
	start := time.Now()
	r := Result{File: path, Cluster: s.cfg.Cluster, Receipts: []Receipt{}, Errors: make(map[string]string), id: id, number: n}
	var mu sync.Mutex // guards r
	fail := func(collector fsm.CollectorID, err error) {
		if ctx.Err() != nil {
			err = errInterrupted
		}
		r.Errors[string(collector)] = err.Error()
	}
	f, err := openFile(ctx, path, progress)
	if err != nil {
		fail("", withoutPath(err))
		return r
	}
	defer func() { _ = f.Close() }() // read-only
	r.Name = f.stat.Name()
	r.Size = f.stat.Size()
	r.SHA256 = f.digest.String()
	if err := spool.CheckName(r.Name); err != nil {
		fail("", err)
		return r
	}
	copies, err := s.recipients(ctx, r.Name, n)
	if err != nil {
		fail("", err)
	}
	var wg sync.WaitGroup
	for _, candidates := range copies {
		wg.Go(func() {
			c := transmission{Sender: s, file: f, id: id, progress: progress, candidates: s.preferWorking(ctx, candidates)}
			receipt, err := c.run(ctx)
			mu.Lock()
			defer mu.Unlock()
			r.PossibleDuplicate = r.PossibleDuplicate || c.duplicate
			if err != nil {
				fail(c.to().ID, err)
				return
			}
			r.copies = append(r.copies, &deliveredCopy{holder: c.to(), receipt: receipt, receivedAt: time.Now()})
		})
	}
	wg.Wait()
	r.summarize()
	r.Took = time.Since(start)
	return r
}

// linkTo returns the link to a collector. All files share the link, so it has to learn the
// collector's capabilities only once.
func (s *Sender) linkTo(c fsm.Collector) *batchingLink {
	s.mu.Lock()
	defer s.mu.Unlock()
	to := link.EndpointOf(s.network, c)
	if s.links[to] == nil {
		s.links[to] = newBatchingLink(s.pool.Open(to), s.cfg.Parallel)
	}
	return s.links[to]
}

// tableTTL is how long a sender caches the table.
const tableTTL = time.Second

// refreshLocked fetches the cluster from the source, unless the cached copy is still fresh.
func (s *Sender) refreshLocked(ctx context.Context) error {
	if time.Since(s.fetchedAt) < tableTTL {
		return nil
	}
	response, err := s.cfg.Source.Clusters(ctx, 0, 0)
	if err != nil {
		return err
	}
	cluster, ok := response.Clusters[s.cfg.Cluster]
	if !ok {
		known := cmp.Or(strings.Join(slices.Sorted(maps.Keys(response.Clusters)), ", "), "none")
		return fmt.Errorf("no such cluster: %s; the node at %s knows %s", s.cfg.Cluster, s.cfg.Source.Addr(), known)
	}
	if cluster.Partial {
		return fmt.Errorf("the node at %s does not know all inboxes of cluster %s, because its token may not send there; use the address of a member",
			s.cfg.Source.Addr(), s.cfg.Cluster)
	}
	// Convert only this cluster. A newer node may describe others in ways that this release
	// rejects.
	table, err := httpapi.Clusters{Clusters: map[string]httpapi.Cluster{s.cfg.Cluster: cluster}}.Table()
	if err != nil {
		return err
	}
	s.cluster = table.Clusters[fsm.ClusterName(s.cfg.Cluster)]
	s.network = response.NetworkID
	s.fetchedAt = time.Now()
	return nil
}

// recipients selects the collectors for the n-th file of a call, as an uploader does. The result
// has one list for each copy of the file: a list per collector in mode all, and a single list
// otherwise. Each list has at least one candidate collector, in order of preference.
func (s *Sender) recipients(ctx context.Context, name string, n int) ([][]fsm.Collector, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.refreshLocked(ctx) // on error, use the cached cluster
	draining := func(c fsm.Collector) bool { return c.State == fsm.StateDraining }
	active := slices.DeleteFunc(slices.Clone(s.cluster.Collectors), draining)
	if len(active) == 0 {
		return nil, fmt.Errorf("cluster %s has no inbox that accepts new files", s.cfg.Cluster)
	}
	switch s.cluster.Mode {
	case fsm.ModeOne: // round robin, with failing collectors last
		first := n % len(active)
		active = slices.Concat(active[first:], active[:first])
		slices.SortStableFunc(active, func(a, b fsm.Collector) int { return s.failingSince[a.ID].Compare(s.failingSince[b.ID]) })
	case fsm.ModeKey:
		prefer := routing.Prefer(routing.KeyOf(s.cluster, name))
		slices.SortFunc(active, func(a, b fsm.Collector) int { return prefer(a.ID, b.ID) })
	default:
		return slices.Collect(slices.Chunk(active, 1)), nil
	}
	return [][]fsm.Collector{active}, nil
}
