//go:build unix

package outbox

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// simulation drives an outbox as package delivery does: it routes files, and sends them and the
// watermarks to fake collectors. It records the published files across restarts of the outbox, so
// that a test can check that each file reached each recipient once.
type simulation struct {
	t            *testing.T
	dir, archive string
	disk         *disktest.Disk
	openDir      func(string) (disk.Dir, error)
	limits       Limits
	ready        intake.Readiness
	seed         int
	o            *Outbox
	stopped      atomic.Bool // the process was killed or lost power, so nothing is sent

	files      map[string][]string       // the target clusters of each file
	content    map[string]string         // the current content of each file
	collectors map[string]*fakeCollector // by queue name
	removed    map[string]bool           // queues whose files fail over to other collectors
	inDoubt    map[string]bool           // <cluster>/<file>: moved while in doubt, so it may arrive twice
	happened   map[string]bool           // the one-time dead-letterings and modifications so far

	writeDuringClaim map[string]bool // files that are modified during their claims

	// A restart resets these fields, except for modifyAfterSend.
	attempts        map[string]int
	idle            map[string]bool   // queues that wait for Wake; "" is the outbox
	sent            map[string][]Item // by queue: delivered but not yet removed
	modifyAfterSend string            // a file that is changed after it was sent for the first time
}

// clusterMembers lists the collectors of three clusters. Each cluster is named after its mode.
var clusterMembers = map[string][]string{"all": {"a1", "a2", "a3"}, "one": {"o1", "o2", "o3"}, "key": {"k1", "k2"}}

// drainLimit is how long run may take to deliver all files.
const drainLimit = 2 * time.Second

var errStopped = errors.New("the process has ended")

func newSimulation(t *testing.T, seed int) *simulation {
	t.Helper()
	m := &simulation{
		t: t, dir: disktest.MemDir(t), disk: disktest.New(t), seed: seed, ready: intake.Rename, limits: defaultLimits,
		files: map[string][]string{}, content: map[string]string{}, collectors: map[string]*fakeCollector{}, removed: map[string]bool{},
		inDoubt: map[string]bool{}, happened: map[string]bool{}, modifyAfterSend: "f04",
	}
	m.openDir = m.disk.Open
	if seed%2 == 1 { // frequent scans and an archive
		m.limits.Names, m.limits.Items, m.limits.Read, m.limits.Chunk = 2, 1, 3, 2
		m.archive = disktest.MemDir(t)
	}
	if seed%4 >= 2 {
		m.ready = intake.DoneFile
	}
	for cluster, ids := range clusterMembers {
		for _, id := range ids {
			m.collectors[QueueName(cluster, id)] = &fakeCollector{watermarks: map[uint64]uint64{}, receipts: map[spool.ID]string{}, published: map[string]int{}}
		}
	}
	m.removed[[]string{"one@o2", "key@k2"}[seed%2]] = true
	return m
}

func (m *simulation) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *simulation) config() Config {
	return Config{
		Dir: m.dir, Config: intake.Config{Ready: m.ready, Settle: time.Millisecond}, Archive: m.archive,
		OpenDir: m.openDir, Limits: m.limits, RouteOld: m.routeOld,
	}
}

func (m *simulation) open() error {
	m.attempts, m.sent, m.idle = map[string]int{}, map[string][]Item{}, map[string]bool{}
	var err error
	m.o, err = Open(context.Background(), m.config())
	return err
}

func (m *simulation) close() {
	if m.o != nil {
		_ = m.o.Close()
		m.o = nil
	}
}

// hash is the source of pseudo-random decisions, which are the same in each run of a seed.
func (m *simulation) hash(parts ...any) int {
	h := fnv.New32a()
	_, _ = fmt.Fprint(h, m.seed, parts)
	return int(h.Sum32() >> 8)
}

// admit returns the recipients of a file.
func (m *simulation) admit(c intake.File) intake.File {
	return intake.File{To: m.recipients(m.files[c.Name], c.Name), Reason: intake.Unrouted("no recipient")}
}

// routeOld is admit for the files of format version 1.
func (m *simulation) routeOld(f OldFile) (to []intake.Recipient, _ intake.Reason) {
	if len(f.Collectors) == 0 {
		to = m.recipients(m.files[f.Name], f.Name)
	}
	for _, id := range f.Collectors {
		for cluster, ids := range clusterMembers {
			if slices.Contains(ids, id) {
				to = append(to, intake.Recipient{Queue: QueueName(cluster, id), Fixed: cluster == "all"})
			}
		}
	}
	return to, intake.Unrouted("no recipient")
}

func (m *simulation) recipients(clusters []string, name string) []intake.Recipient {
	var to []intake.Recipient
	for _, cluster := range clusters {
		ids := clusterMembers[cluster]
		switch {
		case cluster == "all":
			for _, id := range ids {
				to = append(to, intake.Recipient{Queue: QueueName(cluster, id), Fixed: true})
			}
		case cluster == "one" && m.hash(name)%3 == 0:
			to = append(to, intake.Recipient{Queue: QueueName(cluster, "")})
		default:
			to = append(to, intake.Recipient{Queue: QueueName(cluster, ids[m.hash(name)%len(ids)])})
		}
	}
	return to
}

// run works until all files are delivered. It returns errStopped if the process ended.
func (m *simulation) run() error {
	for tries := 0; m.o == nil; tries++ {
		if err := m.open(); err != nil && (tries > 5 || m.stopped.Load()) {
			return errors.Join(errStopped, err)
		}
	}
	deadline := time.Now().Add(drainLimit)
	for !m.stopped.Load() {
		busy, err := m.round()
		if m.stopped.Load() {
			break
		}
		if err == nil && !busy && m.isEmpty() {
			n, err := m.o.DeadLetters().Retry(context.Background(), AllDead, func(Dead) bool { return true })
			if n == 0 && err == nil && len(m.o.unconverted.files) > 0 { // the disk was full
				m.close()
				return m.run()
			}
			if n == 0 && err == nil {
				return nil
			}
			continue
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the outbox does not drain: %v, %+v, left: %v", err, m.o.Stats(), m.leftovers())
		}
		if !busy {
			<-time.After(time.Millisecond) // simpler than a select on all Wake channels
		}
	}
	return errStopped
}

// isEmpty reports whether the outbox and its queues are known to be empty.
func (m *simulation) isEmpty() bool {
	for _, q := range m.o.Queues() {
		if q.Len() > 0 || q.Depth().AtLeast {
			return false
		}
	}
	des, err := os.ReadDir(m.dir)
	m.must(err)
	return !slices.ContainsFunc(des, func(de fs.DirEntry) bool { return de.Name()[0] != '.' })
}

// writeOnClaim lets a producer write to a file at the moment when it is claimed.
func (m *simulation) writeOnClaim(op disktest.Op) {
	if op.Kind == "rename" && op.Dir == m.dir && m.writeDuringClaim[op.Name] {
		delete(m.writeDuringClaim, op.Name)
		m.content[op.Name] += ", and more"
		_ = os.WriteFile(filepath.Join(m.dir, op.Name), []byte(m.content[op.Name]), 0o640)
	}
}

// round claims one batch of files and serves each queue once.
func (m *simulation) round() (busy bool, err error) {
	if !m.isIdle("", m.o.Wake()) {
		busy, err = m.pick()
		m.idle[""] = !busy && err == nil
	}
	qs := m.o.Queues()
	slices.SortFunc(qs, func(a, b *Queue) int { return strings.Compare(a.name, b.name) })
	for _, q := range qs {
		if m.stopped.Load() {
			return false, errStopped
		}
		if m.isIdle(q.name, q.Wake()) {
			continue
		}
		var some bool
		var qErr error
		if _, collector, _ := CutQueueName(q.name); collector == "" || m.removed[q.name] {
			some, qErr = m.failOver(q)
		} else {
			some, qErr = m.serve(q)
		}
		m.idle[q.name] = !some && qErr == nil && len(m.sent[q.name]) == 0
		busy, err = busy || some, errors.Join(err, qErr)
	}
	return busy, err
}

// isIdle reports whether a queue or the outbox had no work and has not signaled Wake since.
func (m *simulation) isIdle(what string, wake <-chan struct{}) bool {
	select {
	case <-wake:
		return false
	default:
		return m.idle[what]
	}
}

func (m *simulation) pick() (busy bool, err error) {
	return m.o.Pick(context.Background(), 7, m.admit)
}

// failOver moves files from a queue to other collectors of its cluster.
func (m *simulation) failOver(q *Queue) (bool, error) {
	ctx := context.Background()
	items, err := q.Dequeue(ctx, 4)
	if len(items) == 0 {
		return false, err
	}
	if m.seed%3 == 0 && m.removed[q.name] { // as if they were new
		_, left, rerouteErr := m.o.Reroute(ctx, q, items, func(c intake.File) intake.File {
			cluster, _, _ := CutQueueName(q.name)
			return routeTo(m.otherQueue(q, c.Name, cluster))
		})
		if items = left; len(items) == 0 {
			return true, errors.Join(err, rerouteErr)
		}
	}
	cluster, _, _ := CutQueueName(q.name)
	to, openErr := m.o.Queue(m.otherQueue(q, items[0].Name, cluster))
	if openErr != nil {
		q.Return(items...)
		return true, errors.Join(err, openErr)
	}
	return true, errors.Join(err, m.move(q, items, to))
}

// otherQueue returns the queue of another working collector in the same cluster.
func (m *simulation) otherQueue(q *Queue, name, cluster string) string {
	ids := clusterMembers[cluster]
	for i := m.hash(name); ; i++ {
		if to := QueueName(cluster, ids[i%len(ids)]); !m.removed[to] && (to != q.name || len(ids) == 2 && m.removed[QueueName(cluster, ids[(i+1)%2])]) {
			return to
		}
	}
}

func (m *simulation) move(q *Queue, items []Item, to *Queue) error {
	moved, left, err := q.Move(context.Background(), items, to)
	to.Return(moved...)
	q.Return(left...)
	return err
}

// serve sends a few files from a queue to its collector.
func (m *simulation) serve(q *Queue) (bool, error) {
	ctx := context.Background()
	p := m.collectors[q.name]
	sent := m.sent[q.name]
	delete(m.sent, q.name)
	err := m.finish(q, sent)
	items, takeErr := q.Dequeue(ctx, 3)
	watermarks := watermarksOf(q, true)
	if m.stopped.Load() {
		return false, errStopped
	}
	p.settle(watermarks)
	err = errors.Join(err, takeErr)
	var done, changed []Item
	for _, it := range items {
		if it.Name == "f02" && q.name == "all@a3" { // an operator drops the file for this collector
			errs, dropErr := q.Drop(ctx, []Item{it})
			if dropErr = errors.Join(errs[0], dropErr); dropErr != nil {
				q.Return(it)
			}
			err = errors.Join(err, dropErr)
			continue
		}
		if !it.StoresFixed() {
			it.Fixed = strings.HasPrefix(q.name, "all@")
		}
		switch what, sendErr := m.send(q, p, it); what {
		case resultDelivered:
			done = append(done, it)
		case resultChanged:
			changed = append(changed, it)
		case resultRejected:
			to, openErr := m.o.Queue(m.otherQueue(q, it.Name, strings.SplitN(q.name, "@", 2)[0]))
			if openErr != nil || to == q {
				q.Return(it)
				continue
			}
			err = errors.Join(err, m.move(q, []Item{it}, to))
		case resultDead:
			left, setAsideErr := q.DeadLetter(ctx, []Item{it}, []Reason{{Code: "never", Collector: q.name}})
			q.Return(left...)
			m.happened["dead "+it.Name] = len(left) == 0
			err = errors.Join(err, setAsideErr)
		case resultGone:
			_, dropErr := q.Drop(ctx, []Item{it})
			err = errors.Join(err, dropErr)
		default:
			q.Return(it)
			err = errors.Join(err, sendErr)
		}
	}
	if len(changed) > 0 {
		err = errors.Join(err, m.move(q, changed, q))
	}
	return len(items) > 0 || len(sent) > 0, errors.Join(err, m.finish(q, done))
}

// finish removes delivered files. A failed removal is retried, and the file is never sent elsewhere.
func (m *simulation) finish(q *Queue, items []Item) error {
	if len(items) == 0 {
		return nil
	}
	errs, err := q.Finish(context.Background(), items)
	var changed []Item
	for i, it := range items {
		switch {
		case errors.Is(errs[i], ErrChanged):
			changed = append(changed, it)
		case errs[i] != nil || err != nil:
			m.sent[q.name] = append(m.sent[q.name], it)
		}
	}
	if len(changed) > 0 {
		err = errors.Join(err, m.move(q, changed, q))
	}
	return errors.Join(append(errs, err)...)
}
