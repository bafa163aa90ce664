package systemtest

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// newPair configures one outbox and one inbox with a node each, without starting them.
func newPair(t *testing.T) (w *world, up, down *node, out *outbox, in *inbox) {
	t.Helper()
	w = newWorld(t)
	in, out = w.inbox("c1", "json"), w.outbox("out", "json")
	return w, w.node("up", out), w.node("down", in), out, in
}

func TestClaimsSurviveRestartsWhileCollectorIsDown(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	_, up, down, out, in := newPair(t)
	s := newSamples(1)
	p := newProducer(t, out.dir, s)
	r := readInbox(t, in.dir, takeSome)
	up.startReady()
	for range 3 { // killed and stopped in turn
		p.drop(50)
		out.awaitClaimed(s.made())
		before := out.claimed()
		up.kill()
		up.restart()
		up.awaitReady()
		p.drop(50)
		out.awaitClaimed(s.made())
		up.stop()
		if kept := out.claimed(); !containsAll(kept, before) {
			t.Fatalf("claims changed their names over a restart: %d of them, then %d", len(before), len(kept))
		}
		up.restart()
		up.awaitReady()
	}
	down.startReady()
	r.await(waitLimit, s.made())
	out.awaitEmpty(waitLimit)
	r.check(s.made())
}

func containsAll(list, want []string) bool {
	has := map[string]bool{}
	for _, s := range list {
		has[s] = true
	}
	for _, s := range want {
		if !has[s] {
			return false
		}
	}
	return true
}

// A consumer may empty the inbox at any time, because the ledger records which files were published.
func TestInboxIsConsumedWhileCollectorIsDown(t *testing.T) {
	t.Parallel()
	_, up, down, out, in := newPair(t)
	down.bin = crashBinary(t)
	s := newSamples(2)
	p := newProducer(t, out.dir, s)
	r := readInbox(t, in.dir, takeAll)
	// The collector dies after publishing files and before sending their receipts.
	down.startReady("BUCKET_RELAY_CRASH=S6.published:3")
	up.startReady()
	for down.running() {
		p.drop(10)
		nodetest.Within(t, waitLimit, "files delivered or collector dead", func() (bool, string) {
			return !down.running() || r.seen() == s.made(), fmt.Sprintf("%d of %d", r.seen(), s.made())
		})
	}
	nodetest.Within(t, waitLimit, "inbox consumed", func() (bool, string) {
		names, err := listNames(in.dir)
		return err == nil && len(names) == 1, fmt.Sprintf("%q %v", names, err)
	})
	down.restart()
	down.awaitReady()
	p.drop(10)
	r.await(waitLimit, s.made())
	out.awaitEmpty(waitLimit)
	r.check(s.made())
}

// identifyContent identifies a file by the digest of its content.
func identifyContent(_ string, body []byte) (string, error) {
	sum := sha256.Sum256(body)
	return hex.EncodeToString(sum[:]), nil
}

func TestNameIsUsedAgainBeforeTheFirstFileIsDelivered(t *testing.T) {
	t.Parallel()
	_, up, down, out, in := newPair(t)
	p := newProducer(t, out.dir, newSamples(3))
	r := readInboxOf(t, in.dir, identifyContent, nil)
	up.startReady()
	var ids []string
	for i := range 5 {
		body := fmt.Appendf(nil, "content %d\n", i)
		p.rename("same.json", body)
		out.awaitClaimed(i + 1)
		id, _ := identifyContent("", body)
		ids = append(ids, id)
	}
	up.kill()
	up.restart()
	down.startReady()
	nodetest.Within(t, waitLimit, "5 files", func() (bool, string) {
		return r.seen() == len(ids), fmt.Sprintf("%d files", r.seen())
	})
	out.awaitEmpty(waitLimit)
	r.checkIDs(ids...)
	plain := 0
	for _, id := range ids {
		for _, name := range r.namesOf(id) {
			switch {
			case name == "same.json":
				plain++
			case !strings.HasPrefix(name, "same~") || !strings.HasSuffix(name, ".json"):
				t.Errorf("published as %q, want same.json or same~….json", name)
			}
		}
	}
	if plain != 1 {
		t.Errorf("%d files are called same.json, want one", plain)
	}
}

func TestOneOfTwoCollectorsHasTheFilesWhenTheUploaderDies(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	first, second, out := w.inbox("c1", "json"), w.inbox("c2", "json"), w.outbox("out", "json")
	up, down1, down2 := w.node("up", out), w.node("down1", first), w.node("down2", second)
	s := newSamples(4)
	p := newProducer(t, out.dir, s)
	r1, r2 := readInbox(t, first.dir, takeSome), readInbox(t, second.dir, takeSome)
	down1.startReady()
	up.startReady()
	p.drop(300)
	r1.await(waitLimit, s.made())
	out.awaitClaimed(s.made()) // only the second collector's claims remain after the first has acknowledged
	up.kill()
	down1.kill()
	down1.restart()
	up.restart()
	down2.startReady()
	r2.await(waitLimit, s.made())
	out.awaitEmpty(waitLimit)
	r1.check(s.made())
	r2.check(s.made())
}

// copyDir is cp -a.
func copyDir(t *testing.T, from, to string) {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("needs cp")
	}
	if out, err := exec.Command("cp", "-a", from+"/.", to).CombinedOutput(); err != nil {
		t.Fatalf("cp -a: %v\n%s", err, out)
	}
}

func TestClonedOutbox(t *testing.T) {
	t.Parallel()
	w, up, down, out, in := newPair(t)
	s := newSamples(5)
	p := newProducer(t, out.dir, s)
	r := readInbox(t, in.dir, takeSome)
	up.startReady()
	p.drop(200)
	out.awaitClaimed(s.made())
	up.kill()

	clone := w.outbox("clone", "json")
	copyDir(t, out.dir, clone.dir)
	twin := w.node("twin", clone)
	up.restart()
	twin.start()
	down.startReady()
	newProducer(t, clone.dir, s).drop(50)
	p.drop(50)
	r.await(waitLimit, s.made())
	out.awaitEmpty(waitLimit)
	clone.awaitEmpty(waitLimit)
	// Both outboxes hold the same claims. If the faster outbox has already reported an ID as
	// finished, the collector rejects it as settled, and the slower outbox makes its copy a dead
	// letter.
	checkDeadSettled(t, up, out)
	checkDeadSettled(t, twin, clone)
	r.check(s.made())
}

// A file's ID consists of the outbox's epoch and a sequence number. A copy of a running outbox has
// the epoch in which the original uploader is still assigning IDs. The copy's watermark tells the
// collector that this epoch is finished, so the collector rejects the original's new files as
// already settled. Those files become dead letters, so none is lost or duplicated.
func TestOutboxClonedWhileItRuns(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w, up, down, out, in := newPair(t)
	s := newSamples(7)
	p := newProducer(t, out.dir, s)
	r := readInbox(t, in.dir, takeSome)
	up.startReady()
	p.drop(60)
	out.awaitClaimed(s.made())
	clone := w.outbox("clone", "json")
	copyDir(t, out.dir, clone.dir)
	twin := w.node("twin", clone)
	down.startReady()
	twin.startReady()
	clone.awaitEmpty(waitLimit)
	newProducer(t, clone.dir, s).drop(1) // carries the clone's watermarks
	clone.awaitEmpty(waitLimit)
	p.drop(60)
	out.awaitEmpty(waitLimit)
	var want, held []string
	for _, d := range checkDeadSettled(t, up, out) {
		held = append(held, d.Name[:6])
	}
	nodetest.Within(t, waitLimit, "every file published or held", func() (bool, string) {
		want = nil
		for i := range s.made() {
			if len(r.namesOf(strconv.Itoa(i))) > 0 || !slices.Contains(held, fmt.Sprintf("%06d", i)) {
				want = append(want, strconv.Itoa(i))
			}
		}
		return r.seen() == len(want), fmt.Sprintf("%d published, %d held", r.seen(), len(held))
	})
	t.Logf("%d of %d files held", s.made()-len(want), s.made())
	r.checkIDs(want...)
}

// deadFile is the part of an entry of GET /v1/dead that the tests use.
type deadFile struct{ ID, Name, Code, Reason string }

func listDead(t *testing.T, n *node) []deadFile {
	t.Helper()
	status, body := httpGet(t.Context(), n.admin+"/v1/dead")
	var response struct{ Dead []deadFile }
	if err := json.Unmarshal([]byte(body), &response); status != http.StatusOK || err != nil {
		t.Fatalf("GET /v1/dead: %d %s %v", status, body, err)
	}
	return response.Dead
}

// checkDeadSettled returns the dead letters of a drained outbox. Each must have the code "settled"
// and a reason. The node lists a dead letter only once it is durable, so the function waits until
// the list matches the disk.
func checkDeadSettled(t *testing.T, n *node, o *outbox) (dead []deadFile) {
	t.Helper()
	onDisk := slices.DeleteFunc(o.dead(), func(name string) bool { return strings.Contains(name, "-why.") })
	nodetest.Within(t, waitLimit, "every dead letter listed", func() (bool, string) {
		dead = listDead(t, n)
		return len(dead) == len(onDisk), fmt.Sprintf("%d listed, %d on the disk", len(dead), len(onDisk))
	})
	for _, d := range dead {
		if d.Code != "settled" || d.Reason == "" {
			t.Errorf("%s of %s is dead with code %q and reason %q", d.Name, n.name, d.Code, d.Reason)
		}
	}
	return dead
}

func TestRestoredOutboxMovesSettledFilesToDeadLetters(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w, up, down, out, in := newPair(t)
	s := newSamples(6)
	p := newProducer(t, out.dir, s)
	r := readInbox(t, in.dir, takeSome)
	up.startReady()
	p.drop(40)
	out.awaitClaimed(s.made())
	up.stop()
	snapshot := w.mkdir("snapshot")
	copyDir(t, out.dir, snapshot)
	pending := len(out.claimed())

	down.startReady()
	up.restart()
	r.await(waitLimit, s.made())
	nodetest.Within(t, waitLimit, "the queue to be empty", func() (bool, string) { // true only after the removals are synced
		var response httpapi.Spools
		up.spools(&response)
		return response.Spools[0].Queued+response.Spools[0].InFlight == 0, fmt.Sprintf("%+v", response)
	})
	p.drop(1) // carries the watermarks
	r.await(waitLimit, s.made())
	out.awaitEmpty(waitLimit)
	up.stop()

	if err := os.RemoveAll(out.dir); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(snapshot, out.dir); err != nil {
		t.Fatal(err)
	}
	up.restart()
	up.awaitReady()
	out.awaitEmpty(waitLimit)
	if dead := checkDeadSettled(t, up, out); len(dead) != pending {
		t.Errorf("%d files are dead, want the %d that were restored", len(dead), pending)
	}
	r.check(s.made())
}
