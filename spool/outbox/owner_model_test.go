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

// owner plays the owner of an outbox, as package delivery does: it decides who a file is
// for, sends it to models of collectors, and tells them what is over. It remembers what
// each collector published, through all restarts of the outbox, so that a test can say at
// the end whether each file reached everybody once.
type owner struct {
	t            *testing.T
	dir, archive string
	disk         *disktest.Disk
	openDir      func(string) (disk.Dir, error)
	limits       Limits
	ready        intake.Readiness
	seed         int
	o            *Outbox
	stopped      atomic.Bool // the process is killed or has no power: nobody is told anything

	files map[string][]string // the clusters that a file is for
	text  map[string]string   // what a file holds now
	peers map[string]*peer    // by the names of their queues
	gone  map[string]bool     // their queues are handed to others
	maybe map[string]bool     // <cluster>/<file>: may be there twice, and it was said so
	again map[string]bool     // to be set aside once, or changed once: it was

	writes map[string]bool // files that their producers write to while they are claimed

	// What a restart forgets.
	tries  map[string]int
	asleep map[string]bool   // queues that had nothing, and "" for the outbox: until they wake
	sent   map[string][]Item // by queue: delivered, and not removed yet
	change string            // a file that is changed after it was sent for the first time
}

// The members of the clusters: an all cluster, one that shares files, and one by key.
var members = map[string][]string{"all": {"a1", "a2", "a3"}, "one": {"o1", "o2", "o3"}, "key": {"k1", "k2"}}

// restLimit is how long an undisturbed owner may need.
const restLimit = 2 * time.Second

var errStopped = errors.New("the process has ended")

func newOwner(t *testing.T, seed int) *owner {
	t.Helper()
	m := &owner{
		t: t, dir: disktest.MemDir(t), disk: disktest.New(t), seed: seed, ready: intake.Rename, limits: defaultLimits,
		files: map[string][]string{}, text: map[string]string{}, peers: map[string]*peer{}, gone: map[string]bool{},
		maybe: map[string]bool{}, again: map[string]bool{}, change: "f04",
	}
	m.openDir = m.disk.Open
	if seed%2 == 1 { // many readings, and an archive
		m.limits.Names, m.limits.Items, m.limits.Read, m.limits.Chunk = 2, 1, 3, 2
		m.archive = disktest.MemDir(t)
	}
	if seed%4 >= 2 {
		m.ready = intake.DoneFile
	}
	for cluster, ids := range members {
		for _, id := range ids {
			m.peers[QueueName(cluster, id)] = &peer{marks: map[uint64]uint64{}, receipts: map[spool.ID]string{}, got: map[string]int{}}
		}
	}
	m.gone[[]string{"one@o2", "key@k2"}[seed%2]] = true
	return m
}

func (m *owner) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *owner) config() Config {
	return Config{Dir: m.dir, Config: intake.Config{Ready: m.ready, Settle: time.Millisecond}, Archive: m.archive, OpenDir: m.openDir, Limits: m.limits}
}

func (m *owner) open() error {
	m.tries, m.sent, m.asleep = map[string]int{}, map[string][]Item{}, map[string]bool{}
	var err error
	m.o, err = Open(context.Background(), m.config())
	return err
}

func (m *owner) close() {
	if m.o != nil {
		_ = m.o.Close()
		m.o = nil
	}
}

// hash decides what happens, the same way in each run of a seed.
func (m *owner) hash(parts ...any) int {
	h := fnv.New32a()
	_, _ = fmt.Fprint(h, m.seed, parts)
	return int(h.Sum32() >> 8)
}

// admit says who a file is for.
func (m *owner) admit(c intake.File) intake.File {
	to := m.recipients(m.files[c.Name], c.Name)
	if len(c.Only) > 0 {
		to = nil
	}
	for _, id := range c.Only {
		for cluster, ids := range members {
			if slices.Contains(ids, id) {
				to = append(to, intake.Recipient{Queue: QueueName(cluster, id), Fixed: cluster == "all"})
			}
		}
	}
	return intake.File{To: to, Reason: "nobody wants it"}
}

func (m *owner) recipients(clusters []string, name string) []intake.Recipient {
	var to []intake.Recipient
	for _, cluster := range clusters {
		ids := members[cluster]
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

// run works until nothing is left to do. It returns errStopped when the process ended.
func (m *owner) run() error {
	for tries := 0; m.o == nil; tries++ {
		if err := m.open(); err != nil && (tries > 5 || m.stopped.Load()) {
			return errors.Join(errStopped, err)
		}
	}
	deadline := time.Now().Add(restLimit)
	for !m.stopped.Load() {
		busy, err := m.round()
		if m.stopped.Load() {
			break
		}
		if err == nil && !busy && m.isEmpty() {
			n, err := m.o.Retry(context.Background(), func(Dead) bool { return true }, m.admit)
			if n == 0 && err == nil {
				return nil
			}
			continue
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("does not come to rest: %v, %+v, left: %v", err, m.o.Stats(), m.left())
		}
		if !busy {
			<-time.After(time.Millisecond) // many channels could wake it
		}
	}
	return errStopped
}

// isEmpty reports whether nothing waits that the owner knows of.
func (m *owner) isEmpty() bool {
	for _, q := range m.o.Queues() {
		if q.Len() > 0 || q.Depth().AtLeast {
			return false
		}
	}
	des, err := os.ReadDir(m.dir)
	m.must(err)
	return !m.oldLeft() && !slices.ContainsFunc(des, func(de fs.DirEntry) bool { return de.Name()[0] != '.' })
}

func (m *owner) oldLeft() bool {
	m.o.registry.mu.Lock()
	defer m.o.registry.mu.Unlock()
	return m.o.registry.oldLeft
}

// disturb lets a producer write to a file at the moment when it is claimed.
func (m *owner) disturb(op disktest.Op) {
	if op.Kind == "rename" && op.Dir == m.dir && m.writes[op.Name] {
		delete(m.writes, op.Name)
		m.text[op.Name] += ", and more"
		_ = os.WriteFile(filepath.Join(m.dir, op.Name), []byte(m.text[op.Name]), 0o640)
	}
}

// round takes files from the outbox and gives each collector some.
func (m *owner) round() (busy bool, err error) {
	if !m.sleeps("", m.o.Wake()) {
		busy, err = m.pick()
		m.asleep[""] = !busy && err == nil
	}
	qs := m.o.Queues()
	slices.SortFunc(qs, func(a, b *Queue) int { return strings.Compare(a.name, b.name) })
	for _, q := range qs {
		if m.stopped.Load() {
			return false, errStopped
		}
		if m.sleeps(q.name, q.Wake()) {
			continue
		}
		var some bool
		var qErr error
		if _, collector, _ := CutQueueName(q.name); collector == "" || m.gone[q.name] {
			some, qErr = m.moveOn(q)
		} else {
			some, qErr = m.serve(q)
		}
		m.asleep[q.name] = !some && qErr == nil && len(m.sent[q.name]) == 0
		busy, err = busy || some, errors.Join(err, qErr)
	}
	return busy, err
}

// sleeps reports whether there was nothing to do, and nobody has said otherwise since.
func (m *owner) sleeps(what string, wake <-chan struct{}) bool {
	select {
	case <-wake:
		return false
	default:
		return m.asleep[what]
	}
}

func (m *owner) pick() (busy bool, err error) {
	old, err := m.o.Adopt(context.Background(), false, m.admit)
	more, pickErr := m.o.Pick(context.Background(), 7, m.admit)
	return old || more, errors.Join(err, pickErr)
}

// moveOn gives what is in a queue to other members of its cluster.
func (m *owner) moveOn(q *Queue) (bool, error) {
	ctx := context.Background()
	items, err := q.Take(ctx, 4)
	if len(items) == 0 {
		return false, err
	}
	if m.seed%3 == 0 && m.gone[q.name] { // as if they were new
		_, left, rerouteErr := m.o.Reroute(ctx, q, items, func(c intake.File) intake.File {
			cluster, _, _ := CutQueueName(q.name)
			return send(m.other(q, c.Name, cluster))
		})
		if items = left; len(items) == 0 {
			return true, errors.Join(err, rerouteErr)
		}
	}
	cluster, _, _ := CutQueueName(q.name)
	to, openErr := m.o.Queue(m.other(q, items[0].Name, cluster))
	if openErr != nil {
		q.Return(items...)
		return true, errors.Join(err, openErr)
	}
	return true, errors.Join(err, m.move(q, items, to))
}

// other returns another member of a queue's cluster that works.
func (m *owner) other(q *Queue, name, cluster string) string {
	ids := members[cluster]
	for i := m.hash(name); ; i++ {
		if to := QueueName(cluster, ids[i%len(ids)]); !m.gone[to] && (to != q.name || len(ids) == 2 && m.gone[QueueName(cluster, ids[(i+1)%2])]) {
			return to
		}
	}
}

func (m *owner) move(q *Queue, items []Item, to *Queue) error {
	moved, left, err := q.Move(context.Background(), items, to)
	to.Return(moved...)
	q.Return(left...)
	return err
}

// serve gives a collector some of what waits for it.
func (m *owner) serve(q *Queue) (bool, error) {
	ctx := context.Background()
	p := m.peers[q.name]
	sent := m.sent[q.name]
	delete(m.sent, q.name)
	err := m.finish(q, sent)
	items, takeErr := q.Take(ctx, 3)
	marks := marksOf(q, true)
	if m.stopped.Load() {
		return false, errStopped
	}
	p.settle(marks)
	err = errors.Join(err, takeErr)
	var done, changed []Item
	for _, it := range items {
		if it.Name == "f02" && q.name == "all@a3" { // a person says that it is not to have it
			errs, dropErr := q.Drop(ctx, []Item{it})
			if dropErr = errors.Join(errs[0], dropErr); dropErr != nil {
				q.Return(it)
			}
			err = errors.Join(err, dropErr)
			continue
		}
		if it.Old() {
			it.Fixed = strings.HasPrefix(q.name, "all@")
		}
		switch what, sendErr := m.send(q, p, it); what {
		case answerHas:
			done = append(done, it)
		case answerChanged:
			changed = append(changed, it)
		case answerRefused:
			to, openErr := m.o.Queue(m.other(q, it.Name, strings.SplitN(q.name, "@", 2)[0]))
			if openErr != nil || to == q {
				q.Return(it)
				continue
			}
			err = errors.Join(err, m.move(q, []Item{it}, to))
		case answerNever:
			left, buryErr := q.SetAside(ctx, []Item{it}, []Reason{{Code: "never", Collector: q.name}})
			q.Return(left...)
			m.again["dead "+it.Name] = len(left) == 0
			err = errors.Join(err, buryErr)
		case answerGone:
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

// finish removes delivered files; those that can't be removed never go to anybody else.
func (m *owner) finish(q *Queue, items []Item) error {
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
