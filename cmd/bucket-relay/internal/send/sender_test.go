package send

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
)

func TestModeAllSendsToEveryCollector(t *testing.T) {
	a, b, c := newFakeCollector(t, "a", nil), newFakeCollector(t, "b", nil), newFakeCollector(t, "c", full)
	got := sendTo(t, fsm.ModeAll, "", 0, []string{"x", ""}, a, b, c)
	for _, d := range got {
		if d.Arrived() || len(d.Receipts) != 2 || !strings.Contains(failure(d, "c"), "(full)") {
			t.Errorf("%s: receipts %v, errors %v; want receipts from a and b, and c full", d.File, d.Receipts, d.Errors)
		}
	}
	ka, _ := a.seen()
	kb, _ := b.seen()
	if len(ka) != 2 || !slices.Equal(ka, kb) || ka[0] == ka[1] {
		t.Errorf("ids %q at a and %q at b; want the same one for each file", ka, kb)
	}
}

// Another collector may have taken over the address, and it must be able to reject the file.
func TestRequestNamesTheIntendedCollector(t *testing.T) {
	a := newFakeCollector(t, "a", nil)
	if d := sendTo(t, fsm.ModeAll, "", 0, []string{"x"}, a)[0]; !d.Arrived() {
		t.Fatalf("%+v", d)
	}
	if _, h := a.seen(); h.Get("Relay-To") != "net/a" {
		t.Errorf("Relay-To: %q", h.Get("Relay-To"))
	}
}

func TestRefusedFileIsSentToAnotherCollector(t *testing.T) {
	for _, mode := range []fsm.Mode{fsm.ModeOne, fsm.ModeKey} {
		a, b := newFakeCollector(t, "a", full), newFakeCollector(t, "b", nil)
		start := time.Now()
		d := sendTo(t, mode, "", time.Minute, []string{"x"}, a, b)[0]
		if !d.Arrived() || d.Receipts[0].Collector != "b" {
			t.Fatalf("mode %s: %+v; want a receipt from b", mode, d)
		}
		if took := time.Since(start); took > 30*time.Second { // half of the timeout
			t.Errorf("mode %s: took %s", mode, took)
		}
		if _, h := b.seen(); h.Get("Relay-Possible-Duplicate") != "" {
			t.Errorf("mode %s: marked as a possible duplicate, although a refused the file", mode)
		}
	}
}

func TestUnknownOutcomeIsRetriedAtTheSameCollector(t *testing.T) {
	a, b := newFakeCollector(t, "a", disconnectOnce), newFakeCollector(t, "b", disconnectOnce)
	d := sendTo(t, fsm.ModeOne, "1h", time.Minute, []string{"x"}, a, b)[0]
	if !d.Arrived() {
		t.Fatalf("%+v; want a receipt", d)
	}
	ka, _ := a.seen()
	kb, _ := b.seen()
	if len(ka) != 2 || ka[0] != ka[1] || len(kb) != 0 {
		t.Errorf("ids %q at a and %q at b; want the same id twice at a, nothing at b", ka, kb)
	}
}

func TestMarksAPossibleDuplicateAfterFailover(t *testing.T) {
	a, b := newFakeCollector(t, "a", disconnect), newFakeCollector(t, "b", nil)
	d := sendTo(t, fsm.ModeOne, "1ms", time.Minute, []string{"x"}, a, b)[0]
	if !d.Arrived() || d.Receipts[0].Collector != "b" || !d.PossibleDuplicate {
		t.Fatalf("%+v; want a receipt from b for a possible duplicate", d)
	}
	if _, h := b.seen(); h.Get("Relay-Possible-Duplicate") != "?1" {
		t.Errorf("Relay-Possible-Duplicate is %q", h.Get("Relay-Possible-Duplicate"))
	}
}

func TestProxyErrorAfterTheBodyKeepsTheCollector(t *testing.T) {
	lostOnce := func(n int, w http.ResponseWriter, r *http.Request) bool {
		if n == 1 {
			_, _ = io.Copy(io.Discard, r.Body)
			http.Error(w, "upstream connection ended", http.StatusServiceUnavailable)
		}
		return n == 1
	}
	a, b := newFakeCollector(t, "a", lostOnce), newFakeCollector(t, "b", nil)
	if d := sendTo(t, fsm.ModeOne, "", time.Minute, []string{"x"}, a, b)[0]; !d.Arrived() || d.Receipts[0].Collector != "a" {
		t.Errorf("got %+v, want a receipt from a", d)
	}
}

func TestFailoverNeverGivesUpOnAFileInDoubt(t *testing.T) {
	a, b := newFakeCollector(t, "a", disconnect), newFakeCollector(t, "b", nil)
	d := sendTo(t, fsm.ModeOne, fsm.FailoverNever.String(), 0, []string{"x"}, a, b)[0]
	if keys, _ := b.seen(); len(keys) > 0 || !strings.Contains(failure(d, "a"), "may have been published") {
		t.Errorf("got %+v, and %d requests at b", d, len(keys))
	}
}

func TestErrorNamesTheLastCollectorTried(t *testing.T) {
	busy := func(_ int, w http.ResponseWriter, _ *http.Request) bool {
		http.Error(w, "busy", http.StatusServiceUnavailable)
		return true
	}
	a, b := newFakeCollector(t, "a", full), newFakeCollector(t, "b", busy)
	if d := sendTo(t, fsm.ModeOne, "", 0, []string{"x"}, a, b)[0]; len(d.Errors) != 1 || !strings.Contains(failure(d, "b"), "503") {
		t.Errorf("errors %v, want only the 503 from b", d.Errors)
	}
}

// Ten files for a collector that is down must not take ten times the timeout.
func TestTimeoutIsSharedByAllFiles(t *testing.T) {
	a := newFakeCollector(t, "a", full)
	contents := slices.Repeat([]string{"x"}, 10)
	start := time.Now()
	for _, d := range sendTo(t, fsm.ModeAll, "", 2*time.Second, contents, a) {
		if d.Arrived() || !strings.Contains(failure(d, "a"), "gave up after") {
			t.Errorf("%+v; want a timeout", d)
		}
	}
	if took := time.Since(start); took > 15*time.Second {
		t.Errorf("took %s; want little more than one timeout", took)
	}
}

// A collector's timeout restarts whenever any file makes progress at it.
func TestProgressRestartsTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to := []fsm.Collector{{ID: "a"}}
		s := &Sender{failingSince: map[fsm.CollectorID]time.Time{}}
		first, second := &transmission{Sender: s, candidates: to}, &transmission{Sender: s, candidates: to}
		for i := range 5 {
			first.sent = int64(i)
			if since, _ := first.recordFailure(&link.Error{}); since != 0 {
				t.Errorf("at %d bytes the failure has lasted %s, want 0", i, since)
			}
			time.Sleep(time.Minute)
		}
		if since, _ := second.recordFailure(&link.Error{}); since != time.Minute {
			t.Errorf("the next file has failed for %s, want the collector's 1m", since)
		}
	})
}

// Each attempt reads the whole file into the socket buffer, so the read offset shows no progress.
// The collector stores more of the file each time, so each attempt resumes at a later offset.
func TestResumingFurtherCountsAsProgress(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a")
	if err := os.WriteFile(path, make([]byte, 100), 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := openFile(t.Context(), path, &byteCounter{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	synctest.Test(t, func(t *testing.T) {
		s := &Sender{failingSince: map[fsm.CollectorID]time.Time{}}
		c := &transmission{Sender: s, file: f, progress: &byteCounter{}, candidates: []fsm.Collector{{ID: "a"}}}
		for _, step := range []struct {
			offset int64
			want   time.Duration
		}{{0, 0}, {30, 0}, {60, 0}, {60, time.Minute}} {
			c.reading, c.advanced = false, false
			_, _ = c.ReadAt(make([]byte, 100), step.offset)
			if since, _ := c.recordFailure(&link.Error{Outcome: link.Unknown}); since != step.want {
				t.Errorf("resumed at %d: failing for %s, want %s", step.offset, since, step.want)
			}
			time.Sleep(time.Minute)
		}
	})
}

// A first attempt that sent data for a while counts as progress, even if the collector failed for
// another file long ago. Bytes that only filled the socket buffers do not count, and neither do
// bytes sent to the previous collector.
func TestLongFirstAttemptCountsAsProgress(t *testing.T) {
	for flows, want := range map[time.Duration]time.Duration{0: time.Hour, time.Minute: 0} {
		synctest.Test(t, func(t *testing.T) {
			long := time.Now().Add(-time.Hour)
			s := &Sender{failingSince: map[fsm.CollectorID]time.Time{"a": long, "b": long}}
			c := &transmission{Sender: s, progress: &byteCounter{}, candidates: []fsm.Collector{{ID: "a"}, {ID: "b"}}}
			c.read(100)
			time.Sleep(flows)
			c.read(900)
			since, next := c.recordFailure(&link.Error{Outcome: link.Unknown})
			if since != want {
				t.Errorf("read for %s: failing for %s, want %s", flows, since, want)
			}
			c.switchTo(next)
			time.Sleep(time.Minute)
			c.read(100)
			if since, _ := c.recordFailure(&link.Error{Outcome: link.Unknown}); since != want+time.Minute {
				t.Errorf("read for %s: at the next collector, failing for %s, want %s", flows, since, want+time.Minute)
			}
		})
	}
}

// After a failover, progress is measured from the first byte, regardless of how much the previous
// collector received.
func TestProgressIsTrackedPerCollector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Sender{failingSince: map[fsm.CollectorID]time.Time{}}
		c := &transmission{Sender: s, progress: &byteCounter{}, candidates: []fsm.Collector{{ID: "a"}, {ID: "b"}}}
		for i, step := range []struct {
			sent int64
			want time.Duration
		}{{900, 0}, {0, 0}, {900, time.Second}, {200, 0}, {900, time.Second}, {200, 2 * time.Second}} {
			if step.sent > 0 { // otherwise the attempt fails before the first read
				c.moved(step.sent)
			}
			since, next := c.recordFailure(&link.Error{Outcome: link.Unknown})
			c.switchTo(next)
			if since != step.want {
				t.Errorf("attempt %d: failing for %s, want %s", i+1, since, step.want)
			}
			time.Sleep(time.Second)
		}
	})
}

// A collector that takes over from a dead one gets the whole timeout. It gets it only once, even if
// other files reach it in the meantime.
func TestEachCollectorGetsTheWholeTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Sender{failingSince: map[fsm.CollectorID]time.Time{"a": time.Now().Add(-time.Hour)}}
		c := &transmission{Sender: s, candidates: []fsm.Collector{{ID: "a"}, {ID: "b"}}}
		for i, want := range []time.Duration{time.Hour, 0, time.Second, 2 * time.Second} {
			var since time.Duration
			if since, c.current = c.recordFailure(&link.Error{Outcome: link.Refused}); since != want {
				t.Errorf("attempt %d: failing for %s, want %s", i+1, since, want)
			}
			delete(s.failingSince, "b")
			time.Sleep(time.Second)
		}
	})
}

// A file in doubt does not time out shortly before it would fail over to a healthy collector.
func TestFileInDoubtWaitsForFailoverToAHealthyCollector(t *testing.T) {
	for _, c := range []struct {
		failover time.Duration
		standIn  time.Time // when the second collector started failing
		givenUp  bool
	}{{40 * time.Second, time.Time{}, false}, {40 * time.Second, time.Now(), true}, {time.Hour, time.Time{}, true}} {
		s := &Sender{failingSince: map[fsm.CollectorID]time.Time{"a": time.Now().Add(-time.Hour), "b": c.standIn}}
		s.cfg.Timeout, s.cluster.FailoverAfter = time.Minute, c.failover
		one := &transmission{Sender: s, candidates: []fsm.Collector{{ID: "a"}, {ID: "b"}}}
		if since, next := one.recordFailure(&link.Error{Outcome: link.Unknown}); next != 0 || (since >= s.cfg.Timeout) != c.givenUp {
			t.Errorf("%+v: failing for %s, and the next collector is %d", c, since, next)
		}
	}
}

func TestByDefaultOnlyAFileForAProcessedInboxFailsOver(t *testing.T) {
	for want, retaining := range [][]fsm.CollectorID{nil, {"a"}} {
		s := &Sender{failingSince: map[fsm.CollectorID]time.Time{}, retaining: retaining}
		s.cluster.FailoverAfter = fsm.DefaultFailoverAfter
		one := &transmission{Sender: s, candidates: []fsm.Collector{{ID: "a"}, {ID: "b"}}, inDoubtSince: time.Now().Add(-time.Hour)}
		if _, next := one.recordFailure(&link.Error{Outcome: link.Unknown}); next != want {
			t.Errorf("retaining %q: the next collector is %d", retaining, next)
		}
	}
}

func TestWaitsForEachCollectorThatMayHaveTheFile(t *testing.T) {
	a, b := newFakeCollector(t, "a", disconnect), newFakeCollector(t, "b", full)
	c, d := newFakeCollector(t, "c", disconnectOnce), newFakeCollector(t, "d", nil)
	got := sendTo(t, fsm.ModeOne, "1ms", time.Minute, []string{"x"}, a, b, c, d)[0]
	if !got.Arrived() || got.Receipts[0].Collector != "c" {
		t.Fatalf("%+v; want a receipt from c, which lost one response", got)
	}
	if _, h := c.seen(); h.Get("Relay-Possible-Duplicate") != "?1" {
		t.Error("not marked as a possible duplicate, though a may have it")
	}
}

func TestPermanentRejectionIsNotRetried(t *testing.T) {
	tooLarge := func(_ int, w http.ResponseWriter, r *http.Request) bool {
		httpapi.WriteProblem(w, r, httpapi.ErrTooLarge)
		return true
	}
	a, b := newFakeCollector(t, "a", tooLarge), newFakeCollector(t, "b", nil)
	d := sendTo(t, fsm.ModeOne, "", time.Minute, []string{"x"}, a, b)[0]
	if keys, _ := b.seen(); d.Arrived() || !strings.Contains(failure(d, "a"), "too-large") || len(keys) != 0 {
		t.Errorf("%+v, and b got %q; want a rejection by a and no request at b", d, keys)
	}
}

func TestNoticesThatTheFileChanged(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	if err := os.WriteFile(path, bytes.Repeat([]byte("x"), 1000), 0o600); err != nil {
		t.Fatal(err)
	}
	p, err := openFile(t.Context(), path, &byteCounter{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = p.Close() }()
	if err := p.unchanged(); err != nil {
		t.Errorf("unchanged before the write: %v", err)
	}
	if err := os.WriteFile(path, []byte("y"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := p.unchanged(); err == nil {
		t.Error("unchanged returned nil after the write")
	}
}

// A routing key must select the same collector for an outbox and for send.
func TestPrefersTheCollectorThatAnUploaderPrefers(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var members []string
	for i := range 7 {
		id := fmt.Sprintf("k%d", i)
		members = append(members, fmt.Sprintf("{id: %s, address: 127.0.0.1, port: %d}", id, 10100+i))
	}
	if err := os.Mkdir(filepath.Join(dir, "out"), 0o700); err != nil {
		t.Fatal(err)
	}
	write("static.yaml", "clusters: {c: {mode: key, key: '^([^_]*)_', collectors: ["+strings.Join(members, ", ")+"]}}")
	write("relay.yaml", "network: {static: static.yaml}\nuploaders: [{spool: out, nexthop: [{match: '', cluster: c}]}]")
	cfg, err := config.Load(filepath.Join(dir, "relay.yaml"), func(string) string { return "" }, config.Overrides{})
	if err != nil {
		t.Fatal(err)
	}
	c := mustOpen(t, httpapi.NewClusters(cfg.Table, nil).Clusters["c"], 0)
	for i := range 20 {
		name := fmt.Sprintf("customer%d_x.json", i)
		copies, err := c.recipients(t.Context(), name, i)
		if err != nil || len(copies) != 1 {
			t.Fatalf("%s goes to %v, %v; want one copy", name, copies, err)
		}
		var got []fsm.CollectorID
		for _, r := range copies[0] {
			got = append(got, r.ID)
		}
		if want := config.Explain(cfg, routing.FileFacts{Name: name})[0].Targets[0].Collectors; !slices.Equal(got, want) {
			t.Fatalf("%s goes to %v, an uploader prefers %v", name, got, want)
		}
	}
}

func TestUnknownClusterErrorListsTheKnownClusters(t *testing.T) {
	_, err := Open(t.Context(), Config{Source: sourceOf{}, Cluster: "x"})
	if err == nil || !strings.Contains(err.Error(), "x; the node at here knows c") {
		t.Errorf("%v; want the address and the names", err)
	}
}

// If the source fails, a sender keeps using the cached cluster. Open has no cache and fails.
func TestCachedClusterIsUsedWhenTheSourceFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := &failingSource{sourceOf: sourceOf{Collectors: []httpapi.ClusterCollector{{ID: "a", Address: "::1", Port: 1}}}}
		s, err := Open(t.Context(), Config{Source: source, Cluster: "c"})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		source.gone = true
		time.Sleep(2 * tableTTL)
		if copies, err := s.recipients(t.Context(), "f", 0); err != nil || len(copies) != 1 || source.calls != 2 {
			t.Errorf("%v, %v after %d calls; want the cached cluster after 2", copies, err, source.calls)
		}
		if _, err := Open(t.Context(), Config{Source: source, Cluster: "c"}); !errors.Is(err, httpapi.ErrNoNode) {
			t.Errorf("open without a source: %v, want ErrNoNode", err)
		}
	})
}

// An interrupt aborts the file in flight, and no further file is sent.
func TestSendStopsWhenItsContextEnds(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	a := newFakeCollector(t, "a", func(_ int, w http.ResponseWriter, r *http.Request) bool {
		_, _ = io.Copy(io.Discard, r.Body) // the server detects a disconnect only after the body is read
		cancel()
		<-r.Context().Done() // never respond
		return true
	})
	paths := writeFiles(t, "x", "y")
	c := mustOpen(t, httpapi.Cluster{Mode: fsm.ModeAll, Collectors: []httpapi.ClusterCollector{a.member()}}, time.Hour)
	var all []Result
	if c.Send(ctx, paths, &byteCounter{}, func(d Result) { all = append(all, d) }) || len(all) != 2 {
		t.Fatalf("%+v; want two files that did not arrive", all)
	}
	if all[0].Errors["a"] != errInterrupted.Error() || all[1].Errors[""] != errInterrupted.Error() {
		t.Errorf("%v; want both interrupted", all)
	}
	if keys, _ := a.seen(); len(keys) != 1 {
		t.Errorf("offered %q; want one file only", keys)
	}
}

func TestClusterWithoutAModeSendsToAll(t *testing.T) {
	a, b := newFakeCollector(t, "a", nil), newFakeCollector(t, "b", nil)
	if d := sendTo(t, "", "", 0, []string{"x"}, a, b)[0]; len(d.Receipts) != 2 {
		t.Errorf("receipts %v, errors %v; want receipts from a and b", d.Receipts, d.Errors)
	}
}

func TestSenderWithoutATokenDoesNotRetry(t *testing.T) {
	a := newFakeCollector(t, "a", func(_ int, w http.ResponseWriter, r *http.Request) bool {
		httpapi.WriteProblem(w, r, httpapi.ErrNoToken)
		return true
	})
	d := sendTo(t, fsm.ModeAll, "", time.Minute, []string{"x"}, a)[0]
	if keys, _ := a.seen(); len(keys) != 1 || !strings.HasPrefix(failure(d, "a"), "the inbox requires a token (no-token)") {
		t.Errorf("%d requests, errors %v; want one request and an error about the token", len(keys), d.Errors)
	}
}
