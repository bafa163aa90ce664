package systemtest

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// command runs a client command of the current version against the node and returns its standard output.
func (n *node) command(args ...string) []byte {
	n.w.t.Helper()
	cmd := exec.CommandContext(n.w.t.Context(), relayBinary(n.w.t), append(args, "--addr", n.admin)...)
	var errs bytes.Buffer
	cmd.Stderr = &errs
	out, err := cmd.Output()
	if err != nil {
		n.w.t.Fatalf("%q at %s: %v\n%s%s", args, n.name, err, out, errs.String())
	}
	return out
}

// spoolCounts is the part of an outbox's status that these tests use.
type spoolCounts struct {
	Name     string
	Queued   int
	InFlight int `json:"in_flight"`
	Dead     int
	Waiting  []struct {
		Reason string
		Files  int
	}
}

// awaitQueued waits until an outbox has want files queued and none in flight.
func (n *node) awaitQueued(outbox string, want int) (last spoolCounts) {
	n.w.t.Helper()
	nodetest.Within(n.w.t, waitLimit, fmt.Sprintf("%d files left in %s", want, outbox), func() (bool, string) {
		var response struct{ Spools []spoolCounts }
		n.spools(&response)
		for _, last = range response.Spools {
			if last.Name == outbox {
				break
			}
		}
		return last.Name == outbox && last.Queued == want && last.InFlight == 0, fmt.Sprintf("%+v", response)
	})
	return last
}

// nodes adds three nodes: up has all outboxes, online has the collectors that were running when the
// archive was written, and offline has the others.
func (r *releasedRelay) nodes() (up, online, offline *node) {
	online = r.node("there", r.inboxes("a1", "o1", "p1", "p2", "h1", "l1")...)
	offline = r.node("back", r.inboxes("a2", "o2", "k1", "k2", "h2", "h3", "n1", "x1", "d1")...)
	return r.node("up", r.out, r.marked, r.cut), online, offline
}

// recipient is a reader together with the files that it should receive.
type recipient struct {
	*reader
	due   []string // delivered without intervention, or already present
	later []string // delivered only after an operator acts
}

// unrouted is the number of stored files that wait for a rule. Their rule was removed after they
// were claimed, and 0.2.0 did not store where such files were going.
func (r *releasedRelay) unrouted() int {
	if r.release == "0.2.0" {
		return len(storedNames("old-"))
	}
	return 0
}

// readAll starts a reader for every inbox.
func (r *releasedRelay) readAll() []recipient {
	all := storedOf("all-", "both-", "all-new-", "both-new-")
	retried := []string{"half-retried", "half-cut"}
	old := recipient{r.read("x1"), storedNames("old-"), nil}
	if r.unrouted() > 0 {
		old.due, old.later = nil, old.due
	}
	return []recipient{
		{r.read("a1"), all, nil},
		{r.read("a2"), all, nil},
		{r.read("o1", "o2"), storedOf("one-", "one-new-"), nil},
		{r.read("p1", "p2"), storedOf("both-", "both-new-"), nil},
		{r.read("k1", "k2"), storedOf("key-", "key-new-"), nil},
		{r.read("h1"), append(retried, "half-dead"), nil}, // h1 already had all of them
		{r.read("h2"), retried, []string{"half-dead"}},
		{r.read("h3"), retried, []string{"half-dead"}},
		{r.read("n1"), nil, []string{"none-dead", "none-dead.json"}},
		old,
		{r.read("d1"), []string{"mark-claimed", "mark-cut", "mark-ready"}, []string{"mark-unfinished"}},
	}
}

// awaitPending waits for all files that need no intervention.
func awaitPending(t *testing.T, readers []recipient) {
	t.Helper()
	for _, r := range readers {
		nodetest.Within(t, waitLimit, fmt.Sprintf("%d files in %s", len(r.due), r.label()), func() (bool, string) {
			missing := slices.DeleteFunc(slices.Clone(r.due), func(name string) bool { return len(r.namesOf(name)) > 0 })
			return len(missing) == 0, fmt.Sprintf("missing %d: %.300q", len(missing), missing)
		})
	}
}

// The current version starts on outboxes that a release left with every kind of pending file. Each
// collector must get its pending files once, and none that it already had.
func TestReleasedOutboxIsDelivered(t *testing.T) {
	tier.Quick(t)
	tier.Gate(t)
	forReleases(t, sampleReleases(t), func(t *testing.T, rel release) {
		r := openReleasedRelay(newRaceWorld(t), rel)
		up, online, offline := r.nodes()
		startAll(online, offline)
		up.startReady()
		r.checkDelivered(t, up)
	})
}

// The test repeatedly kills the current version while it opens the released outboxes: first with
// some collectors down, then with all of them running.
func TestReleasedOutboxIsDeliveredDespiteKills(t *testing.T) {
	tier.Full(t)
	forEachReleaseBefore(t, "0.4.0", func(t *testing.T, rel release) {
		r := openReleasedRelay(newWorld(t), rel)
		up, online, offline := r.nodes()
		online.startReady()
		k := &killer{t: t, rng: rand.New(rand.NewPCG(seedOf(t), 2))}
		up.start()
		for i := range 16 {
			if i == 8 {
				offline.startReady()
			}
			k.pause(time.Duration(k.rng.IntN(100_000)) * time.Microsecond)
			up.kill()
			up.restart()
		}
		up.awaitReady()
		r.checkDelivered(t, up)
	})
}

// With one request at a time, the stored claims of 0.2.0 and 0.3.0 are sent before the unclaimed files.
func TestReleasedClaimsComeFirst(t *testing.T) {
	tier.Full(t)
	forEachReleaseBefore(t, "0.4.0", func(t *testing.T, rel release) {
		r := openReleasedRelay(newWorld(t), rel)
		up, online, _ := r.nodes()
		online.startReady()
		claimed, later := storedOf("all-", "both-"), storedOf("all-new-", "both-new-")
		var mu sync.Mutex
		var order []string
		r.ins["a2"].listed.port = serveHTTP(t, http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
			if q.Method != http.MethodPut {
				w.WriteHeader(http.StatusBadRequest) // as Node.js does for unknown methods
				return
			}
			_, _ = io.Copy(io.Discard, q.Body)
			mu.Lock()
			defer mu.Unlock()
			name := strings.TrimPrefix(q.RequestURI, "/")
			if plain, err := url.PathUnescape(name); err == nil && slices.Contains(claimed, plain) {
				name = plain // names that Node.js cannot send verbatim are escaped
			}
			order = append(order, name)
			_, _ = io.WriteString(w, "success") // as the Node.js collector does
		}))
		r.out.options = append(r.out.options, "max_conn: 1")
		up.startReady()
		nodetest.Within(t, waitLimit, "all files", func() (bool, string) {
			mu.Lock()
			defer mu.Unlock()
			return len(order) >= len(claimed)+len(later), fmt.Sprintf("%d of %d", len(order), len(claimed)+len(later))
		})
		mu.Lock()
		defer mu.Unlock()
		first := slices.Sorted(slices.Values(order[:len(claimed)]))
		if slices.Sort(claimed); !slices.Equal(first, claimed) {
			t.Errorf("the first %d files were %q", len(claimed), order[:len(claimed)])
		}
	})
}

// checkDelivered checks the outcome of every stored file. Pending files arrive. Files that need an
// operator are reported, and arrive after the operator acts.
func (r *releasedRelay) checkDelivered(t *testing.T, up *node) {
	t.Helper()
	readers := r.readAll()
	awaitPending(t, readers)
	unrouted := r.unrouted()
	left := up.awaitQueued("out", unrouted)
	shown := 0
	for _, w := range left.Waiting {
		if w.Reason != "" {
			shown += w.Files
		}
	}
	if shown != unrouted {
		t.Errorf("want a reason for %d files without a rule: %+v", unrouted, left)
	}
	up.awaitQueued("marked", 1)
	up.awaitQueued("cut", 0)
	checkReleasedDead(t, r.release, up)
	for _, reader := range readers {
		if seen := reader.seen(); seen != len(reader.due) {
			t.Errorf("%s has %d files, want %d", reader.label(), seen, len(reader.due))
		}
	}

	up.command("dead", "retry", "--all")
	r.writeFile(filepath.Join(r.marked.dir, "mark-unfinished.done"), "")
	up.awaitQueued("marked", 0)
	up.awaitQueued("out", unrouted)
	up.stop()
	r.out.nexthop = "[ " + releasedRules + ", " + oldRule + " ]"
	for range 2 { // the second start must not produce duplicates
		up.startReady()
		for _, out := range up.outboxes {
			if left := up.awaitQueued(out.name, 0); left.Dead != 0 || len(out.waiting()) > 0 {
				t.Errorf("%+v, %q", left, out.waiting())
			}
		}
		up.stop()
	}
	for _, reader := range readers {
		reader.checkIDs(append(reader.due, reader.later...)...)
	}
}

// checkReleasedDead checks the dead letters that the release stored.
func checkReleasedDead(t *testing.T, rel release, up *node) {
	t.Helper()
	var got struct {
		Dead []struct {
			Name, Spool, Code, Reason, Collector, Cluster string
			Delivered, Owed                               []string
			Size                                          int64
			At                                            time.Time
		}
	}
	out := up.command("dead", "ls", "--json")
	if err := json.Unmarshal(out, &got); err != nil {
		t.Fatalf("%v in %s", err, out)
	}
	var listed []string
	for _, d := range got.Dead {
		cluster, _, _ := strings.Cut(d.Name, "-")
		var delivered []string
		owed := []string{"n1"}
		if cluster == "half" { // one dead letter per collector
			owed = []string{d.Collector}
		}
		if cluster == "half" && rel == "0.2.0" {
			delivered = []string{"h1"}
		}
		for _, id := range d.Owed {
			listed = append(listed, d.Name+" for "+id)
		}
		slices.Sort(d.Owed)
		if d.Spool != "out" || d.Code != "too-large" || d.Reason == "" || !slices.Contains(owed, d.Collector) || d.Cluster != cluster ||
			!slices.Equal(d.Delivered, delivered) || !slices.Equal(d.Owed, owed) ||
			d.Size != int64(len(storedBody(d.Name))) || d.At.IsZero() || time.Since(d.At) < 0 {
			t.Errorf("dead letter %+v", d)
		}
	}
	slices.Sort(listed)
	if want := []string{"half-dead for h2", "half-dead for h3", "none-dead for n1", "none-dead.json for n1"}; !slices.Equal(listed, want) {
		t.Errorf("dead letters %q, want %q", listed, want)
	}
}

// The idempotency keys of the items in the ledger of l1.
const (
	ledgerDelivered = "5ca1ab1e-0000-4000-8000-000000000001.00000000000000d1.7"
	ledgerSettled   = "5ca1ab1e-0000-4000-8000-000000000001.00000000000000e2.3"
	ledgerMarking   = "5ca1ab1e-0000-4000-8000-000000000001.00000000000000e2.4" // carries the watermark that settles item 3
	ledgerPart      = "5ca1ab1e-0000-4000-8000-000000000001.00000000000000f3.1"
	ledgerPartSize  = 1 << 20 // the smallest partial upload that is kept
)

// storeLedger uploads the ledger items to a collector.
func storeLedger(t *testing.T, in *inbox) {
	t.Helper()
	for _, item := range []struct{ key, name, settled string }{
		{ledgerDelivered, "delivered", ""},
		{ledgerSettled, "settled", ""},
		{ledgerMarking, "marking", "00000000000000e2=3"},
	} {
		header := map[string]string{"Idempotency-Key": item.key}
		if item.settled != "" {
			header["Relay-Settled"] = item.settled
		}
		if status, _, body := in.request(http.MethodPut, item.name, header, storedBody(item.name)); status != http.StatusCreated {
			t.Fatalf("%s: %d %s", item.name, status, body)
		}
	}
	status, _, body := in.request(http.MethodPut, "part", map[string]string{
		"Idempotency-Key": ledgerPart, "Upload-Complete": "?0", "Upload-Length": fmt.Sprint(ledgerPartSize + 5),
	}, make([]byte, ledgerPartSize))
	if status != http.StatusNoContent {
		t.Fatalf("part: %d %s", status, body)
	}
}

// request sends one request about a file to the collector.
func (in *inbox) request(method, name string, header map[string]string, body []byte) (status int, responseHeader http.Header, response string) {
	in.t.Helper()
	url := fmt.Sprintf("http://127.0.0.1:%d/%s", in.port, name)
	req, err := http.NewRequestWithContext(in.t.Context(), method, url, bytes.NewReader(body))
	if err != nil {
		in.t.Fatal(err)
	}
	for k, v := range header {
		req.Header.Set(k, v)
	}
	resp, err := harnessClient.Do(req)
	if err != nil {
		in.t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		in.t.Fatal(err)
	}
	return resp.StatusCode, resp.Header, string(text)
}

// The test resends items that a released collector had published, and completes a partial upload.
func TestReleasedLedgerIsKept(t *testing.T) {
	tier.Gate(t)
	forReleases(t, sampleReleases(t), func(t *testing.T, rel release) {
		r := openReleasedRelay(newWorld(t), rel)
		in := r.ins["l1"]
		down := r.node("down", in)
		for range 2 {
			down.startReady()
			for _, item := range []struct {
				key, name string
				settled   bool
			}{
				{ledgerDelivered, "delivered", false},
				{ledgerSettled, "settled", true},
				{ledgerMarking, "marking", false},
			} {
				status, _, body := in.request(http.MethodPut, item.name, map[string]string{"Idempotency-Key": item.key}, storedBody(item.name))
				var receipt struct {
					ID      string
					Settled bool
				}
				if err := json.Unmarshal([]byte(body), &receipt); err != nil || status != http.StatusOK ||
					receipt.ID != item.key || receipt.Settled != item.settled {
					t.Errorf("%s again: %d %s, want 200 and settled %v", item.name, status, body, item.settled)
				}
			}
			down.stop()
		}
		if names, err := listNames(in.dir); err != nil || len(names) != 1 {
			t.Errorf("published again: %q, %v", names, err)
		}

		down.startReady()
		key := map[string]string{"Idempotency-Key": ledgerPart}
		if status, header, _ := in.request(http.MethodHead, "part", key, nil); status != http.StatusNoContent || header.Get("Upload-Offset") != fmt.Sprint(ledgerPartSize) {
			t.Errorf("the part: %d %v", status, header)
		}
		key["Upload-Offset"], key["Upload-Complete"], key["Content-Type"] = fmt.Sprint(ledgerPartSize), "?1", "application/partial-upload"
		whole := append(make([]byte, ledgerPartSize), "hello"...)
		sum := sha256.Sum256(whole)
		key["Repr-Digest"] = "sha-256=:" + base64.StdEncoding.EncodeToString(sum[:]) + ":" // required to resume a partial upload
		if status, _, body := in.request(http.MethodPatch, "part", key, []byte("hello")); status != http.StatusCreated {
			t.Errorf("the rest: %d %s", status, body)
		}
		if body, err := os.ReadFile(filepath.Join(in.dir, "part")); err != nil || !bytes.Equal(body, whole) {
			t.Errorf("%d bytes published, %v", len(body), err)
		}
		in.checkStage()
	})
}
