package delivery

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// fakeNet stands for all collectors. Each remembers what it published, as a
// real one's ledger does; answer decides what goes wrong.
type fakeNet struct {
	mu     sync.Mutex
	has    map[string]map[string]string // collector → id → content
	offers []offered
	answer func(to string, o link.Offer, batch bool) error // nil: accept
	bare   map[string]bool                                 // the original's collectors
	hang   map[string]bool                                 // never answers, until the request is given up
	delay  time.Duration                                   // of every request; not changed while the net is in use
	marks  map[string][]spool.Mark                         // by collector: the watermarks that were sent without a file
}

type offered struct {
	to, id, name string
	batch, dup   bool
	settled      []spool.Mark
}

// open is a link.Opener. The host of the endpoint names the collector.
func (f *fakeNet) open(to link.Endpoint) link.Link {
	return &fakeLink{net: f, id: strings.TrimSuffix(to.Address, ":1")}
}

// fakeLink leads to one collector of a fakeNet. Like a real link, it learns the collector's
// capabilities from the first receipt.
type fakeLink struct {
	net  *fakeNet
	id   string
	caps link.Capabilities // guarded by net.mu
}

func (l *fakeLink) Send(ctx context.Context, offers []link.Offer) []spool.Result {
	time.Sleep(l.net.delay)
	results := make([]spool.Result, len(offers))
	for i, o := range offers {
		r := &results[i]
		if r.Receipt, r.Err = l.net.receive(ctx, l.id, o, len(offers) > 1); r.Err == nil {
			l.net.mu.Lock()
			l.caps = link.Capabilities{Known: true, Legacy: r.Receipt.Original, Batches: !r.Receipt.Original}
			l.net.mu.Unlock()
		}
	}
	return results
}

// Probe fails if the collector hangs, or if a file would find it unreachable.
func (l *fakeLink) Probe(context.Context) error {
	f := l.net
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.hang[l.id] {
		return failWith(link.Refused, link.CodeUnreachable)
	}
	if f.answer == nil {
		return nil
	}
	if e, ok := errors.AsType[*link.Error](f.answer(l.id, link.Offer{}, false)); ok && e.Code == link.CodeUnreachable {
		return e
	}
	return nil
}

func (l *fakeLink) Settle(_ context.Context, _ spool.SpoolID, marks []spool.Mark) error {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	if l.caps.Receipts() {
		l.net.marks[l.id] = append(l.net.marks[l.id], marks...)
	}
	return nil
}

func (l *fakeLink) Capabilities() link.Capabilities {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	return l.caps
}

func (f *fakeNet) receive(ctx context.Context, id string, o link.Offer, batch bool) (spool.Receipt, error) {
	if f.hangs(id) {
		<-ctx.Done()
		return spool.Receipt{}, failWith(link.Unknown, link.CodeCanceled)
	}
	body, err := io.ReadAll(io.NewSectionReader(o.Body, 0, o.Size))
	if err != nil {
		return spool.Receipt{}, &link.Error{Outcome: link.Refused, Code: link.CodeSource, Err: err}
	}
	if sha256.Sum256(body) != *o.Digest {
		return spool.Receipt{}, &link.Error{Outcome: link.Transient, Status: 422, Code: link.CodeDigestMismatch}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.offers = append(f.offers, offered{id, o.Key, o.Name, batch, o.PossibleDuplicate, o.Settled})
	if f.answer != nil {
		if err := f.answer(id, o, batch); err != nil {
			return spool.Receipt{}, err
		}
	}
	if f.has[id] == nil {
		f.has[id] = map[string]string{}
	}
	f.has[id][o.Key] = o.Name + "=" + string(body)
	return spool.Receipt{ID: o.Key, Size: o.Size, Original: f.bare[id]}, nil
}

func (f *fakeNet) hangs(id string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.hang[id]
}

// got returns what a collector has, sorted.
func (f *fakeNet) got(collector string) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []string
	for _, c := range f.has[collector] {
		out = append(out, c)
	}
	slices.Sort(out)
	return out
}

func (f *fakeNet) offersTo(collector string) (out []offered) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, o := range f.offers {
		if o.to == collector {
			out = append(out, o)
		}
	}
	return out
}

func (f *fakeNet) set(answer func(to string, o link.Offer, batch bool) error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.answer = answer
}

func failWith(o link.Outcome, code string) error {
	return &link.Error{Outcome: o, Code: code, Detail: "made up by the test"}
}

// bench is one uploader over a real outbox and a fake network. Tests with it
// run in a synctest bubble, so hours of back-off pass at once.
type bench struct {
	t   *testing.T
	dir string
	net *fakeNet
	ob  *outbox.Outbox
	up  *Uploader
	cfg Config
	r   Routes

	ready   intake.Readiness
	openDir func(path string) (disk.Dir, error) // nil: the disk as it is
}

// ruleset are rules as a function; named are the clusters that it can lead to.
type ruleset struct {
	rule  func(name string) []fsm.ClusterName
	named []fsm.ClusterName
}

func (r ruleset) Clusters(name string, _ int64) ([]fsm.ClusterName, string) {
	if to := r.rule(name); len(to) > 0 {
		return to, ""
	}
	return nil, "no rule takes it"
}

func (r ruleset) Named() []fsm.ClusterName { return r.named }

// to sends every file to the clusters.
func to(clusters ...fsm.ClusterName) ruleset {
	return ruleset{func(string) []fsm.ClusterName { return clusters }, clusters}
}

// byPrefix sends files that begin with x to one cluster, and the others to another.
func byPrefix(x, others fsm.ClusterName) ruleset {
	return ruleset{func(name string) []fsm.ClusterName {
		if strings.HasPrefix(name, "x") {
			return []fsm.ClusterName{x}
		}
		return []fsm.ClusterName{others}
	}, nil}
}

// cluster makes a cluster of collectors whose address is their id.
func cluster(name string, mode fsm.Mode, ids ...string) fsm.Cluster {
	cl := fsm.Cluster{Name: fsm.ClusterName(name), Mode: mode, FailoverAfter: fsm.DefaultFailoverAfter}
	for _, id := range ids {
		cl.Collectors = append(cl.Collectors, fsm.Collector{
			ID: fsm.CollectorID(id), Cluster: cl.Name, Address: id, Port: 1, State: fsm.StateActive,
		})
	}
	return cl
}

func tableOf(cs ...fsm.Cluster) fsm.Table {
	t := fsm.Table{Index: 1, Clusters: map[fsm.ClusterName]fsm.Cluster{}}
	for _, c := range cs {
		t.Clusters[c.Name] = c
	}
	return t
}

// newBench opens an uploader with rules over the clusters.
func newBench(t *testing.T, rules ruleset, cs ...fsm.Cluster) *bench {
	t.Helper()
	b := &bench{
		t: t, dir: t.TempDir(),
		// An answer takes time, or who is free first is up to the scheduler.
		net: &fakeNet{has: map[string]map[string]string{}, marks: map[string][]spool.Mark{}, delay: time.Millisecond},
		cfg: Config{MaxConn: 8, Window: 4096, Network: func() string { return "" }, Logger: slog.New(slog.DiscardHandler)},
		r:   Routes{Rules: rules, Table: tableOf(cs...)},
	}
	t.Cleanup(func() { b.stop() })
	return b
}

func (b *bench) start() {
	b.t.Helper()
	b.startWith(b.net.open)
}

// startWith starts the uploader with the given links.
func (b *bench) startWith(open link.Opener) {
	b.t.Helper()
	ob, err := outbox.Open(context.Background(), outbox.Config{Dir: b.dir, Config: intake.Config{Ready: b.ready, Grace: 50 * time.Millisecond}, MaxAge: b.cfg.MaxAge, OpenDir: b.openDir})
	if err != nil {
		b.t.Fatal(err)
	}
	b.ob = ob
	b.up = Open(b.cfg, ob, open, b.r)
}

// routes replaces rules and table.
func (b *bench) routes(rules ruleset, cs ...fsm.Cluster) {
	b.r = Routes{Rules: rules, Table: tableOf(cs...)}
	b.up.SetRoutes(b.r)
}

func (b *bench) stop() {
	if b.up == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if err := b.up.Close(ctx); err != nil {
		b.t.Error(err)
	}
	if err := b.ob.Close(); err != nil {
		b.t.Error(err)
	}
	b.up = nil
}

// drop puts files into the outbox and has it scanned.
func (b *bench) drop(names ...string) {
	b.t.Helper()
	for _, n := range names {
		if err := os.WriteFile(filepath.Join(b.dir, n), []byte("content of "+n), 0o644); err != nil {
			b.t.Fatal(err)
		}
	}
	if b.ob != nil {
		b.ob.Rescan()
	}
}

// pass lets time go by, in the bubble's clock.
func (b *bench) pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (b *bench) wantHas(collector string, names ...string) {
	b.t.Helper()
	var want []string
	for _, n := range names {
		want = append(want, n+"=content of "+n)
	}
	slices.Sort(want)
	if got := b.net.got(collector); !slices.Equal(got, want) {
		b.t.Fatalf("collector %s has %d items %.300v, want %d %.300v\n%s", collector, len(got), got, len(want), want, b.state())
	}
}

// wantEmpty checks that nothing is left on the outbox side.
func (b *bench) wantEmpty() {
	b.t.Helper()
	if left := b.left(); len(left) > 0 {
		b.t.Fatalf("left in the outbox: %.500v\n%s", left, b.state())
	}
}

// left lists the files in the outbox, in its queues and those that were set aside; one with
// markers counts once.
func (b *bench) left() (out []string) {
	err := filepath.WalkDir(b.dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		rel, _ := filepath.Rel(b.dir, path)
		top, _, _ := strings.Cut(strings.TrimPrefix(rel, ".relay/"), "/")
		if !strings.HasPrefix(rel, ".relay") || slices.Contains([]string{"queues", "shared", "dead", "old"}, top) {
			out = append(out, rel)
		}
		return nil
	})
	if err != nil {
		b.t.Fatal(err)
	}
	return out
}

func (b *bench) state() string {
	raw, _ := json.MarshalIndent(map[string]any{"outbox": b.ob.Stats(), "queues": b.up.Status(), "left": b.left()}, "", " ")
	return string(raw)
}

// target returns the status of a collector's queue.
func (b *bench) target(id fsm.CollectorID) QueueStatus {
	b.t.Helper()
	for _, s := range b.up.Status() {
		if s.Collector == id {
			return s
		}
	}
	b.t.Fatalf("collector %s has no queue", id)
	return QueueStatus{}
}

// queues returns the status of the queues that an operator sees.
func (b *bench) queues() []QueueStatus {
	return slices.DeleteFunc(b.up.Status(), func(s QueueStatus) bool { return !s.HasDirectory || s.State == StateGone && s.Depth.Files == 0 })
}

// newIdleQueue returns a queue for a healthy collector, whose loop does not run.
func newIdleQueue() *queue {
	q := newQueue(&Uploader{cfg: Config{MaxConn: 8}, outbox: &outbox.Outbox{}}, "c", "a")
	q.collector.listed = true
	return q
}

// dead lists the dead letters.
func (b *bench) dead() (out []outbox.Dead) {
	b.t.Helper()
	err := b.ob.EachDead(b.t.Context(), func(d outbox.Dead) error {
		out = append(out, d)
		return nil
	})
	if err != nil {
		b.t.Fatal(err)
	}
	return out
}

// retry sends all dead letters again.
func (b *bench) retry() {
	b.t.Helper()
	if _, err := b.up.Retry(b.t.Context(), func(outbox.Dead) bool { return true }); err != nil {
		b.t.Fatal(err)
	}
}

func numbered(prefix string, n int) (out []string) {
	for i := range n {
		out = append(out, fmt.Sprintf("%s%04d", prefix, i))
	}
	return out
}
