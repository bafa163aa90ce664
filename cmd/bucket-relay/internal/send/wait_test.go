package send

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// inboxCollector is a real collector whose inbox a test can replace.
type inboxCollector struct {
	*fakeCollector
	dir     string
	inbox   atomic.Pointer[inbox.Inbox]
	down    atomic.Bool  // it closes connections without a response
	uploads atomic.Int32 // requests with a file
}

func newInboxCollector(t *testing.T, id string) *inboxCollector {
	t.Helper()
	if err := inbox.CheckTags(t.TempDir()); err != nil {
		t.Skip(err)
	}
	c := new(inboxCollector)
	c.replaceInbox(t, true)
	handler := transfer.NewCollector(transfer.CollectorConfig{
		ID: id, Network: func() string { return "net" }, Inbox: func() transfer.Inbox { return c.inbox.Load() }, Logger: slog.New(slog.DiscardHandler),
	})
	c.fakeCollector = newFakeCollector(t, id, func(n int, w http.ResponseWriter, r *http.Request) bool {
		if c.down.Load() {
			return disconnect(n, w, r)
		}
		if r.Method == http.MethodPut {
			c.uploads.Add(1)
		}
		handler.ServeHTTP(w, r)
		return true
	})
	return c
}

// replaceInbox gives the collector an empty inbox.
func (c *inboxCollector) replaceInbox(t *testing.T, acknowledgeProcessed bool) {
	t.Helper()
	c.dir = t.TempDir()
	in, err := inbox.Open(t.Context(), inbox.Config{Dir: c.dir, ReserveBytes: -1, AcknowledgeProcessed: acknowledgeProcessed})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = in.Close() })
	c.inbox.Store(in)
}

// process removes a file from the inbox, after it has checked the file's flag.
func (c *inboxCollector) process(t *testing.T, name string, wantFlag bool) {
	t.Helper()
	dir, err := disk.Open(c.dir)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = dir.Close() }()
	f, err := dir.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	if flagged := spool.PossibleDuplicate(f.Tag()); flagged != wantFlag {
		t.Errorf("%s is flagged as a possible duplicate: %t", name, flagged)
	}
	if err := os.Remove(filepath.Join(c.dir, name)); err != nil {
		t.Error(err)
	}
}

// waitRun is a sender that has sent some files. It is the WaitProgress of their wait.
type waitRun struct {
	byteCounter
	t       *testing.T
	sender  *Sender
	paths   []string
	results []Result

	steps       []func() // one runs after each round that leaves files waiting
	cancel      context.CancelFunc
	queryErrors atomic.Int32
}

func startWaitRun(t *testing.T, mode fsm.Mode, files int, to ...*inboxCollector) *waitRun {
	t.Helper()
	w := &waitRun{t: t, sender: mustOpen(t, httpapi.Cluster{Mode: mode}, 0), paths: writeFiles(t, make([]string, files)...)}
	w.setTable(mode, to...)
	if !w.sender.Send(t.Context(), w.paths, w, func(r Result) { w.results = append(w.results, r) }) {
		t.Fatalf("Send failed: %+v", w.results)
	}
	return w
}

// setTable changes the cluster's collectors.
func (w *waitRun) setTable(mode fsm.Mode, to ...*inboxCollector) {
	cluster := httpapi.Cluster{Mode: mode}
	for _, c := range to {
		cluster.Collectors = append(cluster.Collectors, c.member())
	}
	w.sender.cfg.Source, w.sender.fetchedAt = sourceOf(cluster), time.Time{}
}

// wait waits and returns the outcomes as text, in the order in which the files finish. It interrupts the
// wait if files remain after the last step.
func (w *waitRun) wait(steps ...func()) string {
	var ctx context.Context
	ctx, w.cancel = context.WithCancel(w.t.Context())
	defer w.cancel()
	w.steps = steps
	var lines []string
	w.sender.Wait(ctx, w.results, MaxWait, w, func(r Result) {
		for i, p := range r.Processing {
			if r.Receipts[i].Collector != p.Collector {
				w.t.Errorf("the receipts %v do not match %v", r.Receipts, r.Processing)
			}
			lines = append(lines, strings.TrimSpace(fmt.Sprintf("%s %s %s %s", r.Name, p.Collector, p.State, p.Reason)))
		}
		if r.PossibleDuplicate {
			lines = append(lines, "flagged")
		}
	})
	if len(w.steps) > 0 {
		w.t.Errorf("the wait ended %d steps early", len(w.steps))
	}
	return strings.Join(lines, "; ")
}

func (w *waitRun) Waiting(int) {
	if len(w.steps) == 0 {
		w.cancel()
		return
	}
	w.steps[0]()
	w.steps = w.steps[1:]
}

func (w *waitRun) QueryFailed(string, error)      { w.queryErrors.Add(1) }
func (*waitRun) Resending(string, string, string) {}
func (*waitRun) Ended(string, Processing)         {}

func wantOutcomes(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("got the outcomes %q\nwant %q", got, want)
	}
}

func TestWaitEndsWhenEveryCopyIsProcessed(t *testing.T) {
	t.Parallel()
	a, b := newInboxCollector(t, "a"), newInboxCollector(t, "b")
	got := startWaitRun(t, fsm.ModeAll, 2, a, b).wait(
		func() { a.process(t, "f0", false); a.process(t, "f1", false); b.process(t, "f1", false) },
		func() { b.process(t, "f0", false) })
	wantOutcomes(t, got, "f1 a processed; f1 b processed; f0 a processed; f0 b processed")
}

func TestWaitOutlastsAnUnreachableCollectorWithoutResending(t *testing.T) {
	t.Parallel()
	a, b := newInboxCollector(t, "a"), newInboxCollector(t, "b")
	w := startWaitRun(t, fsm.ModeOne, 1, a, b)
	a.down.Store(true)
	wantOutcomes(t, w.wait(func() {}, func() { a.process(t, "f0", false); a.down.Store(false) }), "f0 a processed")
	if uploads := a.uploads.Load() + b.uploads.Load(); uploads != 1 || w.queryErrors.Load() == 0 {
		t.Errorf("%d uploads and %d reported errors", uploads, w.queryErrors.Load())
	}
}

func TestWaitRefillsAReplacedInbox(t *testing.T) {
	t.Parallel()
	a := newInboxCollector(t, "a")
	got := startWaitRun(t, fsm.ModeAll, 1, a).wait(func() { a.replaceInbox(t, true) }, func() { a.process(t, "f0", true) })
	wantOutcomes(t, got, "f0 a processed; flagged")
}

func TestWaitRefillsAReplacementWithoutTheSetting(t *testing.T) {
	t.Parallel()
	a := newInboxCollector(t, "a")
	w := startWaitRun(t, fsm.ModeAll, 1, a)
	a.replaceInbox(t, false)
	wantOutcomes(t, w.wait(), "f0 a unknown "+errNotAcknowledged.Error()+"; flagged")
	a.process(t, "f0", true)
}

func TestWaitRetriesAResendThatFails(t *testing.T) {
	t.Parallel()
	a, b := newInboxCollector(t, "a"), newInboxCollector(t, "b")
	w := startWaitRun(t, fsm.ModeOne, 1, a)
	w.setTable(fsm.ModeOne, b)
	b.down.Store(true)
	wantOutcomes(t, w.wait(func() { b.down.Store(false) }, func() { b.process(t, "f0", true) }), "f0 b processed; flagged")
}

func TestWaitGivesEachNewCollectorOneCopy(t *testing.T) {
	t.Parallel()
	a, b, c, d := newInboxCollector(t, "a"), newInboxCollector(t, "b"), newInboxCollector(t, "c"), newInboxCollector(t, "d")
	w := startWaitRun(t, fsm.ModeAll, 1, a, b)
	w.setTable(fsm.ModeAll, c, d)
	wantOutcomes(t, w.wait(func() { c.process(t, "f0", true); d.process(t, "f0", true) }), "f0 c processed; f0 d processed; flagged")
}

func TestWaitSaysWhyAFileCannotBeSentAgain(t *testing.T) {
	t.Parallel()
	const lost = "f0 a lost the inbox has lost the file, and the file cannot be sent again: "
	for want, change := range map[string]func(*waitRun) error{
		lost + "the file has changed since it was sent": func(w *waitRun) error { return os.WriteFile(w.paths[0], []byte("new"), 0o600) },
		lost + "a directory, not a regular file": func(w *waitRun) error {
			_ = os.Remove(w.paths[0])
			return os.Mkdir(w.paths[0], 0o700)
		},
		lost + "it was already sent again 5 times": func(w *waitRun) error { w.results[0].copies[0].resends = maxResends; return nil },
		"f0 a lost the inbox has left the cluster, and the file cannot be sent again: no other inbox can take its place": func(w *waitRun) error {
			w.setTable(fsm.ModeAll)
			return nil
		},
		"f0 a unknown it was not reported as processed within 23 hours, and an inbox remembers it for only a day": func(w *waitRun) error {
			w.results[0].copies[0].receivedAt = time.Now().Add(-MaxWait)
			return nil
		},
	} {
		a := newInboxCollector(t, "a")
		w := startWaitRun(t, fsm.ModeAll, 1, a)
		a.replaceInbox(t, true)
		if err := change(w); err != nil {
			t.Fatal(err)
		}
		if wantOutcomes(t, w.wait(), want); a.uploads.Load() != 1 {
			t.Errorf("%s: the file was sent again", want)
		}
	}
}

func TestWaitQueriesMoreFilesThanFitIntoOneQuery(t *testing.T) {
	t.Parallel()
	a := newInboxCollector(t, "a")
	w := startWaitRun(t, fsm.ModeAll, 1, a)
	a.process(t, "f0", false)
	for range link.MaxAsk {
		r := w.results[0]
		r.copies = []*deliveredCopy{new(*r.copies[0])}
		w.results = append(w.results, r)
	}
	wantOutcomes(t, w.wait(), strings.Join(slices.Repeat([]string{"f0 a processed"}, link.MaxAsk+1), "; "))
}

func TestInterruptedWaitLeavesFilesPending(t *testing.T) {
	t.Parallel()
	wantOutcomes(t, startWaitRun(t, fsm.ModeAll, 1, newInboxCollector(t, "a")).wait(), "f0 a pending")
}

func TestCheckWaitFindsCollectorsThatCannotReport(t *testing.T) {
	t.Parallel()
	good, off, down := newInboxCollector(t, "good"), newInboxCollector(t, "off"), newInboxCollector(t, "down")
	off.replaceInbox(t, false)
	down.down.Store(true)
	proxied := newFakeCollector(t, "proxied", func(_ int, w http.ResponseWriter, _ *http.Request) bool {
		http.Error(w, "Not Allowed", http.StatusMethodNotAllowed)
		return true
	})
	cluster := httpapi.Cluster{Mode: fsm.ModeAll, Collectors: []httpapi.ClusterCollector{good.member(), off.member(), down.member(), proxied.member()}}
	unable := mustOpen(t, cluster, 0).CheckWait(t.Context(), []string{"a"})
	if len(unable) != 2 || !strings.Contains(fmt.Sprint(unable["off"]), "acknowledge: processed") || !strings.Contains(fmt.Sprint(unable["proxied"]), "RELAY-ASK") {
		t.Errorf("got %v", unable)
	}
}
