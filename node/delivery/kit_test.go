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
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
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
	answer func(to string, o transfer.Offer, batch bool) error // nil: accept
	bare   map[string]bool                                     // the original's collectors
	hang   map[string]bool                                     // never answers, until the request is given up
	delay  time.Duration                                       // of every request; not changed while the net is in use
	asked  int                                                 // how often somebody asked whether a collector is there
}

type offered struct {
	to, id, name string
	batch, dup   bool
	settled      []spool.Mark
}

func (f *fakeNet) Put(ctx context.Context, to transfer.Peer, o transfer.Offer) (transfer.Receipt, error) {
	time.Sleep(f.delay)
	return f.take(ctx, to, o, false)
}

func (f *fakeNet) PutBatch(ctx context.Context, to transfer.Peer, os []transfer.Offer) ([]transfer.Result, error) {
	time.Sleep(f.delay)
	out := make([]transfer.Result, len(os))
	for i, o := range os {
		out[i].Receipt, out[i].Err = f.take(ctx, to, o, true)
	}
	return out, nil
}

func (f *fakeNet) take(ctx context.Context, to transfer.Peer, o transfer.Offer, batch bool) (transfer.Receipt, error) {
	id := strings.TrimSuffix(strings.TrimPrefix(to.Base, "http://"), ":1")
	if f.hangs(id) {
		<-ctx.Done()
		return transfer.Receipt{}, failWith(transfer.Unknown, transfer.CodeCanceled)
	}
	body, err := io.ReadAll(io.NewSectionReader(o.Body, 0, o.Size))
	if err != nil {
		return transfer.Receipt{}, &transfer.SendError{Outcome: transfer.Refused, Code: transfer.CodeSource, Err: err}
	}
	if sha256.Sum256(body) != *o.Digest {
		return transfer.Receipt{}, &transfer.SendError{Outcome: transfer.Passing, Status: 422, Code: codeDigestMismatch}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.offers = append(f.offers, offered{id, o.Key, o.Name, batch, o.PossibleDuplicate, o.Settled})
	if f.answer != nil {
		if err := f.answer(id, o, batch); err != nil {
			return transfer.Receipt{}, err
		}
	}
	if f.has[id] == nil {
		f.has[id] = map[string]string{}
	}
	f.has[id][o.Key] = o.Name + "=" + string(body)
	return transfer.Receipt{ID: o.Key, Size: o.Size, Original: f.bare[id]}, nil
}

func (f *fakeNet) hangs(id string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.hang[id]
}

// Reach answers as the collector would answer a file: one that can't be reached, or hangs,
// is not there.
func (f *fakeNet) Reach(ctx context.Context, to transfer.Peer, _ bool) error {
	id := strings.TrimSuffix(strings.TrimPrefix(to.Base, "http://"), ":1")
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asked++
	if f.hang[id] {
		return failWith(transfer.Refused, transfer.CodeUnreachable)
	}
	if f.answer == nil {
		return nil
	}
	if se, ok := errors.AsType[*transfer.SendError](f.answer(id, transfer.Offer{}, false)); ok && se.Code == transfer.CodeUnreachable {
		return se
	}
	return nil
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

func (f *fakeNet) set(answer func(to string, o transfer.Offer, batch bool) error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.answer = answer
}

func failWith(o transfer.Outcome, code string) error {
	return &transfer.SendError{Outcome: o, Code: code, Detail: "made up by the test"}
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
		net: &fakeNet{has: map[string]map[string]string{}, delay: time.Millisecond},
		cfg: Config{MaxConn: 8, Window: 4096, Network: func() string { return "" }, Logger: slog.New(slog.DiscardHandler)},
		r:   Routes{Rules: rules, Table: tableOf(cs...)},
	}
	t.Cleanup(func() { b.stop() })
	return b
}

func (b *bench) start() {
	b.t.Helper()
	b.startOver(b.net, 0)
}

// startOver starts the uploader with other collectors than the fake ones, and a
// number of requests that is fixed unless it is 0.
func (b *bench) startOver(net Sender, fixed int) {
	b.t.Helper()
	ob, err := outbox.Open(context.Background(), outbox.Config{Dir: b.dir, Config: intake.Config{Ready: b.ready, Grace: 50 * time.Millisecond}, MaxAge: b.cfg.MaxAge, OpenDir: b.openDir})
	if err != nil {
		b.t.Fatal(err)
	}
	b.ob = ob
	b.up = Open(b.cfg, ob, net, b.r)
	if fixed > 0 {
		b.up.mu.Lock()
		for _, q := range b.up.queues {
			q.mu.Lock()
			q.limit = limiter{few: fixed, many: fixed, limit: fixed}
			q.mu.Unlock()
		}
		b.up.mu.Unlock()
	}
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
	targets, _ := b.up.Report()
	raw, _ := json.MarshalIndent(map[string]any{"targets": targets, "outbox": b.ob.Stats(), "queues": b.up.Queues("out"), "left": b.left()}, "", " ")
	return string(raw)
}

// target is what the report says of one collector.
func (b *bench) target(id string) httpapi.Target {
	b.t.Helper()
	targets, _ := b.up.Report()
	for _, target := range targets {
		if target.Collector == id {
			return target
		}
	}
	b.t.Fatalf("the report has no collector %s", id)
	return httpapi.Target{}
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
