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
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// fixture is an uploader with a real outbox and a fake network. Tests run it in a synctest bubble, so
// hours of backoff pass at once.
type fixture struct {
	t   *testing.T
	dir string
	net *fakeNet
	ob  *outbox.Outbox
	up  *Uploader
	cfg Config
	r   Routes

	ready        intake.Readiness
	ordered      bool
	archive      string
	versionBytes int64
	limits       outbox.Limits
	openDir      func(path string) (disk.Dir, error) // nil for the real disk
}

// ruleset implements Rules with a function.
type ruleset struct {
	rule  func(name string) []fsm.ClusterName
	named []fsm.ClusterName
}

func (r ruleset) Clusters(name string, _ int64) ([]fsm.ClusterName, intake.Reason) {
	if to := r.rule(name); len(to) > 0 {
		return to, intake.Reason{}
	}
	return nil, intake.Unrouted("no rule takes it")
}

func (r ruleset) Named() []fsm.ClusterName { return r.named }

// to returns rules that send every file to the clusters.
func to(clusters ...fsm.ClusterName) ruleset {
	return ruleset{func(string) []fsm.ClusterName { return clusters }, clusters}
}

// byPrefix returns rules that send names beginning with "x" to the cluster x, and the rest to others.
func byPrefix(x, others fsm.ClusterName) ruleset {
	return ruleset{func(name string) []fsm.ClusterName {
		if strings.HasPrefix(name, "x") {
			return []fsm.ClusterName{x}
		}
		return []fsm.ClusterName{others}
	}, nil}
}

// failingOver returns a cluster for which the operator has chosen failover_after: 30s.
func failingOver(name string, mode fsm.Mode, ids ...string) fsm.Cluster {
	cl := cluster(name, mode, ids...)
	cl.FailoverAfter = fsm.ChosenFailover(30 * time.Second)
	return cl
}

// cluster returns a cluster whose collectors have their ids as addresses.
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

// newFixture prepares an uploader. The test may change its settings before it calls start.
func newFixture(t *testing.T, rules ruleset, cs ...fsm.Cluster) *fixture {
	t.Helper()
	b := &fixture{
		t: t, dir: disktest.MemDir(t),
		// Without a delay, the goroutine scheduler would decide which collector is free first.
		net: &fakeNet{published: map[string]map[string]string{}, marks: map[string][]spool.Watermark{}, delay: time.Millisecond},
		cfg: Config{MaxConn: 8, MaxLoaded: 4096, Network: func() string { return "" }, Logger: slog.New(slog.DiscardHandler)},
		r:   Routes{Rules: rules, Table: tableOf(cs...)},
	}
	t.Cleanup(func() { b.stop() })
	return b
}

func (b *fixture) start() {
	b.t.Helper()
	b.startWith(b.net.open)
}

// startWith starts the uploader with the given links.
func (b *fixture) startWith(open link.Opener) {
	b.t.Helper()
	ob, err := outbox.Open(context.Background(), outbox.Config{Dir: b.dir, Config: intake.Config{Ready: b.ready, Ordered: b.ordered, Grace: 50 * time.Millisecond}, MaxAge: b.cfg.MaxAge,
		Archive: b.archive, VersionBytes: b.versionBytes, Limits: b.limits, OpenDir: b.openDir})
	if err != nil {
		b.t.Fatal(err)
	}
	b.ob = ob
	b.up = Open(b.cfg, ob, open, b.r)
}

// routes replaces the rules and the table.
func (b *fixture) routes(rules ruleset, cs ...fsm.Cluster) {
	b.r = Routes{Rules: rules, Table: tableOf(cs...)}
	b.up.SetRoutes(b.r)
}

func (b *fixture) stop() {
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

// drop writes files to the outbox and requests a scan.
func (b *fixture) drop(names ...string) {
	b.t.Helper()
	for _, n := range names {
		path := filepath.Join(b.dir, n)
		first := path
		if b.ready == intake.Rename { // a running scan would claim the file before it has its content
			first = filepath.Join(b.dir, ".incomplete")
		}
		err := os.WriteFile(first, []byte("content of "+n), 0o644)
		if err == nil && first != path {
			err = os.Rename(first, path)
		}
		if err != nil {
			b.t.Fatal(err)
		}
	}
	if b.ob != nil {
		b.ob.Rescan()
	}
}

// advance advances the bubble's clock and waits until all goroutines are idle.
func (b *fixture) advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (b *fixture) wantHas(collector string, names ...string) {
	b.t.Helper()
	var want []string
	for _, n := range names {
		want = append(want, n+"=content of "+n)
	}
	slices.Sort(want)
	if got := b.net.received(collector); !slices.Equal(got, want) {
		b.t.Fatalf("collector %s has %d items %.300v, want %d %.300v\n%s", collector, len(got), got, len(want), want, b.dump())
	}
}

// wantEmpty checks that no file remains in the outbox, its queues or its dead letters.
func (b *fixture) wantEmpty() {
	b.t.Helper()
	if left := b.remaining(); len(left) > 0 {
		b.t.Fatalf("left in the outbox: %.500v\n%s", left, b.dump())
	}
}

// remaining lists the files in the outbox, its queues and its dead letters. A file that several queues
// share is listed once.
func (b *fixture) remaining() (out []string) {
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

func (b *fixture) dump() string {
	raw, _ := json.MarshalIndent(map[string]any{"outbox": fmt.Sprintf("%+v", b.ob.Stats()), "queues": b.up.Status(), "left": b.remaining()}, "", " ")
	return string(raw)
}

// status returns the status of a collector's queue.
func (b *fixture) status(id fsm.CollectorID) QueueStatus {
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
func (b *fixture) queues() []QueueStatus {
	return slices.DeleteFunc(b.up.Status(), func(s QueueStatus) bool { return !s.HasDirectory || s.State == StateGone && s.Depth.Files == 0 })
}

// newIdleQueue returns a queue for a healthy collector, whose loop does not run.
func newIdleQueue() *queue {
	u := &Uploader{environment: environment{cfg: Config{MaxConn: 8}, outbox: &outbox.Outbox{}}}
	u.router.pools = map[fsm.ClusterName]*pool{}
	u.period.Store(&sendPeriod{})
	q := newQueue(&u.environment, u, "c", "a", spool.Condition{})
	q.collector.listed = true
	return q
}

// dead lists the dead letters.
func (b *fixture) dead() (out []outbox.Dead) {
	b.t.Helper()
	err := b.ob.DeadLetters().Each(b.t.Context(), outbox.AllDead, func(d outbox.Dead) error {
		out = append(out, d)
		return nil
	})
	if err != nil {
		b.t.Fatal(err)
	}
	return out
}

// retry sends all dead letters again.
func (b *fixture) retry() {
	b.t.Helper()
	if _, err := b.up.Retry(b.t.Context(), outbox.AllDead, func(outbox.Dead) bool { return true }); err != nil {
		b.t.Fatal(err)
	}
}

func numbered(prefix string, n int) (out []string) {
	for i := range n {
		out = append(out, fmt.Sprintf("%s%04d", prefix, i))
	}
	return out
}

// unreachable makes one collector unreachable while the result is true.
func (b *fixture) unreachable(collector string) *atomic.Bool {
	var dead atomic.Bool
	dead.Store(true)
	b.net.setResponder(refusesAt(collector, &dead))
	return &dead
}

// refusesAt returns a responder that makes one collector unreachable while down is true.
func refusesAt(collector string, down *atomic.Bool) func(string, link.Offer, bool) error {
	return func(to string, _ link.Offer, _ bool) error {
		if to == collector && down.Load() {
			return failWith(link.Refused, link.CodeUnreachable)
		}
		return nil
	}
}

// fakeNet simulates all collectors. Like a real ledger, it remembers the published files by id.
type fakeNet struct {
	mu        sync.Mutex
	published map[string]map[string]string // collector → id → content
	offers    []offered
	arrivals  []offered                                       // the published files, in order
	respond   func(to string, o link.Offer, batch bool) error // injects failures; nil accepts every file
	legacy    map[string]bool                                 // Node.js collectors
	hang      map[string]bool                                 // collectors that block until the request is canceled
	delay     time.Duration                                   // duration of every request; set before the first request
	marks     map[string][]spool.Watermark                    // by collector: the watermarks that were sent without a file
}

type offered struct {
	to, id, name string
	batch, dup   bool
	settled      []spool.Watermark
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
		if i > 0 && o.InOrder && results[i-1].Err != nil {
			r.Err = link.ErrBehind
			continue
		}
		if r.Receipt, r.Err = l.net.receive(ctx, l.id, o, len(offers) > 1); r.Err == nil {
			l.net.mu.Lock()
			l.caps = link.Capabilities{Known: true, Legacy: r.Receipt.Legacy, Batches: !r.Receipt.Legacy}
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
	if f.respond == nil {
		return nil
	}
	if e, ok := errors.AsType[*link.Error](f.respond(l.id, link.Offer{}, false)); ok && e.Code == link.CodeUnreachable {
		return e
	}
	return nil
}

func (l *fakeLink) Settle(_ context.Context, _ spool.SpoolID, marks []spool.Watermark) error {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	if l.caps.Receipts() {
		l.net.marks[l.id] = append(l.net.marks[l.id], marks...)
	}
	return nil
}

func (*fakeLink) Ask(context.Context, string, []string) ([]spool.Processing, error) {
	return nil, failWith(link.Refused, link.CodeNotAcknowledged)
}

func (l *fakeLink) Path() link.Path { return link.Path{Near: true} }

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
	if f.respond != nil {
		if err := f.respond(id, o, batch); err != nil {
			return spool.Receipt{}, err
		}
	}
	if f.published[id] == nil {
		f.published[id] = map[string]string{}
	}
	if f.published[id][o.Key] == "" {
		f.arrivals = append(f.arrivals, offered{to: id, name: o.Name})
	}
	f.published[id][o.Key] = o.Name + "=" + string(body)
	return spool.Receipt{ID: o.Key, Size: o.Size, Legacy: f.legacy[id]}, nil
}

func (f *fakeNet) hangs(id string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.hang[id]
}

// received returns a collector's files as sorted "name=content" strings.
func (f *fakeNet) received(collector string) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []string
	for _, c := range f.published[collector] {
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

func (f *fakeNet) setResponder(respond func(to string, o link.Offer, batch bool) error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.respond = respond
}

func failWith(o link.Outcome, code string) error {
	return &link.Error{Outcome: o, Code: code, Detail: "injected by the test"}
}

// gateNet is a fakeNet whose collector "a" responds only after gate is closed.
type gateNet struct {
	*fakeNet
	gate     chan struct{}
	canceled atomic.Int32 // requests that were canceled while they waited
}

func newGateNet(n *fakeNet) *gateNet { return &gateNet{fakeNet: n, gate: make(chan struct{})} }

func (g *gateNet) open(to link.Endpoint) link.Link {
	if to.Address != "a:1" {
		return g.fakeNet.open(to)
	}
	return gateLink{g.fakeNet.open(to), g}
}

type gateLink struct {
	link.Link
	net *gateNet
}

func (l gateLink) Send(ctx context.Context, offers []link.Offer) []spool.Result {
	select {
	case <-l.net.gate:
		return l.Link.Send(ctx, offers)
	case <-ctx.Done():
		l.net.canceled.Add(1)
		return slices.Repeat([]spool.Result{{Err: failWith(link.Unknown, link.CodeCanceled)}}, len(offers))
	}
}

func (*fakeLink) Act(context.Context, string, spool.WorkerAction, []string) ([]spool.Job, error) {
	return nil, &link.Error{Outcome: link.Refused, Code: link.CodeNotAcknowledged}
}

func (*fakeLink) Follow(context.Context, string, spool.Follow) (spool.WorkerReport, error) {
	return spool.WorkerReport{}, &link.Error{Outcome: link.Refused, Code: link.CodeNotAcknowledged}
}
