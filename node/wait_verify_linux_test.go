package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

var (
	askVerify = httpapi.Wait{Verify: true}
	askRepair = httpapi.Wait{Repair: true}
)

// verify returns the last state of the node's only directory.
func (r *resident) verify(req httpapi.Wait) httpapi.WaitedDirectory {
	r.world.t.Helper()
	ctx, cancel := context.WithTimeout(r.world.t.Context(), 10*time.Minute)
	defer cancel()
	state, err := r.adminClient().Wait(ctx, req, ignoreProgress)
	r.world.must(err)
	return state.Directories[0]
}

// wantVerified takes a line for each inbox, such as "b 1/2 resent 0 [{missing a}]". It also checks the outcome.
func (r *resident) wantVerified(req httpapi.Wait, want ...string) {
	t := r.world.t
	t.Helper()
	d := r.verify(req)
	if d.Verification == nil || len(d.Verification.Inboxes) != len(want) {
		t.Fatalf("got %+v with %+v", d, d.Verification)
	}
	all, outcome := strings.Join(want, "\n")+"\n", httpapi.WaitDelivered
	for _, in := range d.Verification.Inboxes {
		got := fmt.Sprintf("%s %d/%d resent %d %v", in.Node, in.Identical, in.Files, in.Resent, in.Differences)
		if !strings.Contains(all, got+"\n") {
			t.Errorf("got %s (%s), want one of\n%s", got, in.Error, all)
		}
		if in.Identical < in.Files {
			outcome = httpapi.WaitFailed
		}
	}
	if d.Outcome != outcome {
		t.Errorf("got %s (%s), want %s", d.Outcome, d.Reason, outcome)
	}
}

func (r *resident) inboxPath(name string) string { return filepath.Join(r.dir, "in", name) }

// overwrite changes the first byte of a file in the inbox, and keeps its size and its time.
func (r *resident) overwrite(name string) {
	info, err := os.Stat(r.inboxPath(name))
	r.world.must(err)
	f, err := os.OpenFile(r.inboxPath(name), os.O_WRONLY, 0)
	r.world.must(err)
	_, err = f.WriteString("!")
	r.world.must(errors.Join(err, f.Close(), os.Chtimes(f.Name(), time.Time{}, info.ModTime())))
}

func TestVerifyFindsAndRepairCorrectsEachDifference(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newAccountRig(t, "copy", "tree: true")
		b, c := r.inboxes[0], r.inboxes[1]
		r.acceptTree(b)
		r.acceptTree(c)
		for _, name := range []string{"both", "d/edited", "d/gone", "run", "kept"} {
			r.write(name, 100)
		}
		r.write("large", 9<<20)
		r.must(os.Chmod(r.path("run"), 0o755))
		r.path("empty/absent")
		for _, leftOut := range []string{"a.part", "cache/a", "Thumbs.db"} {
			nodetest.MustWrite(t, r.path(leftOut), "x")
		}
		r.must(os.Symlink("kept", r.path("link")))
		r.sender.wantVerified(askVerify, "b 7/7 resent 0 []", "c 7/7 resent 0 []")

		b.overwrite("d/edited")
		b.overwrite("large")
		r.must(errors.Join(os.Remove(b.inboxPath("d/gone")), os.Remove(b.inboxPath("empty")), os.Chmod(b.inboxPath("run"), 0o600)))
		r.must(errors.Join(os.Remove(b.inboxPath("both")), os.Remove(c.inboxPath("both"))))
		untouched, err := os.Stat(c.inboxPath("d/edited"))
		r.must(err)
		for range 2 { // the first run has changed nothing
			r.sender.wantVerified(askVerify, "c 6/7 resent 0 [{missing both}]",
				"b 1/7 resent 0 [{missing both} {differs d/edited} {missing d/gone} {missing empty/} {differs large} {differs run}]")
		}
		r.sender.wantVerified(askRepair, "b 7/7 resent 6 []", "c 7/7 resent 1 []")
		r.wantExecutable(b, "run", true)
		if now, err := os.Stat(c.inboxPath("d/edited")); err != nil || !os.SameFile(now, untouched) || r.countArrived(r.files) != len(r.files) {
			t.Errorf("an intact file was sent again, or a file is missing: %v", err)
		}
	})
}

func TestRepairAddsNoCopiesToAnInboxThatKeepsFiles(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, hub := copyingHub(t, "")
		shop := w.addShop("shop", ", on_conflict: suffix")
		for _, name := range []string{"changed", "damaged", "gone", "taken"} {
			mustDrop(t, hub.dir, name, "1")
		}
		hub.wantVerified(askVerify, "shop 4/4 resent 0 []")
		mustDrop(t, hub.dir, "changed", "22")
		shop.overwrite("damaged")
		w.must(errors.Join(os.Remove(shop.inboxPath("gone")), os.Remove(shop.inboxPath("taken")), os.Mkdir(shop.inboxPath("taken"), 0o750)))
		for _, resent := range []int{2, 0, 0} {
			hub.wantVerified(askRepair, fmt.Sprintf("shop 1/4 resent %d [{renamed changed} {differs damaged} {renamed taken}]", resent))
		}
		if copies, _ := filepath.Glob(shop.inboxPath("*~*")); len(copies) != 2 {
			t.Errorf("got %v", copies)
		}
	})
}

func TestVerifyFailsForAnInboxThatCannotRespond(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, hub := copyingHub(t, "")
		off := w.addShop("off", "")
		w.addShop("numbered", ", numbered: true")
		w.addShop("shop", "")
		mustDrop(t, hub.dir, "list", "1")
		hub.verify(httpapi.Wait{})
		off.stop()
		d := hub.verify(askRepair)
		for _, in := range d.Verification.Inboxes {
			isExplained := in.Node != "numbered" || strings.Contains(in.Error, "`numbered`")
			if in.IsIdentical() != (in.Node == "shop") || in.Resent > 0 || !isExplained {
				t.Errorf("got %+v", in)
			}
		}
		if d.Outcome != httpapi.WaitFailed || len(d.Verification.Inboxes) != 3 {
			t.Errorf("got %+v", d)
		}

		w.must(hub.adminClient().SetCluster(t.Context(), "prices", httpapi.ClusterSpec{Mode: fsm.ModeOne}))
		time.Sleep(time.Second)
		if d := hub.verify(askVerify); d.Outcome != httpapi.WaitFailed || !strings.Contains(d.Verification.Inboxes[0].Error, "share the files") {
			t.Errorf("got %+v with %+v", d, d.Verification)
		}
	})
}

func TestAnyMemberVerifiesAndRepairsForAnother(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "a", "b", "c")
		a, b, c := w.members[0], w.members[1], w.members[2]
		a.restartEdited("spool: out", "copy: out")
		b.restartEdited("spool: in", "spool: in, on_conflict: replace")
		w.awaitOK(a, b, c)
		wantLastState := func(request, text string) {
			t.Helper()
			states := strings.Split(strings.TrimSpace(c.call("POST /v1/wait?node=a "+request)), "\n")
			if last := states[len(states)-1]; !strings.Contains(last, `"done":true`) || !strings.Contains(last, text) {
				t.Fatalf("%s: got %s, want %s", request, last, text)
			}
		}
		a.send(b, "list")
		wantLastState(`{"verify":true}`, `"outcome":"delivered"`)
		b.overwrite("b.list")
		wantLastState(`{"verify":true}`, `"differs"`)
		wantLastState(`{"repair":true}`, `"resent":1`)
		b.awaitCopy("b.list", "list")
	})
}

func TestVerifyRejectsAnOutbox(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		hub := newWorld(t, "hub").members[0]
		for _, dirs := range [][]string{nil, {filepath.Join(hub.dir, "out")}} {
			_, err := hub.adminClient().Wait(t.Context(), httpapi.Wait{Directories: dirs, Verify: true}, ignoreProgress)
			if !errors.Is(err, httpapi.ErrInvalid) || !strings.Contains(err.Error(), "an outbox keeps no files") {
				t.Errorf("%v: got %v", dirs, err)
			}
		}
	})
}

func TestVerifySendsFewBytesForEachFile(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		const files, limit = 600, 150
		r := newAccountRig(t, "copy", "subdirectories: true, compress: never")
		random := rand.New(rand.NewPCG(1, 2))
		for i := range files {
			name := fmt.Sprintf("%s/%d/%016x%016x.json", strings.Repeat("long", 40), i%3, random.Uint64(), random.Uint64())
			nodetest.MustWrite(t, r.path(name), name)
		}
		r.wantOutcome(httpapi.WaitDelivered, ignoreProgress)
		before := r.outbox().Targets[0].WireBytes
		r.sender.wantVerified(askVerify, "b 600/600 resent 0 []", "c 600/600 resent 0 []")
		perFile := (r.outbox().Targets[0].WireBytes - before) / files
		if t.Logf("%d bytes for each file", perFile); perFile < 32 || perFile > limit {
			t.Errorf("want a digest, and at most %d bytes", limit)
		}
	})
}

func TestVerifyEndsTheDiscardOfAFileThatNoInboxLacks(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newAccountRig(t, "copy", "settle: 1s")
		admin, closed := r.sender.adminClient(), r.inboxes[1]
		r.write("early", 100)
		inboxes := r.sender.verify(askVerify).Verification.Inboxes
		queue := inboxes[slices.IndexFunc(inboxes, func(in httpapi.VerifiedInbox) bool { return in.Node == "c" })].Queue
		closed.stop()
		r.write("late", 100)
		time.Sleep(time.Minute)
		if done, err := admin.DropQueue(t.Context(), httpapi.QueueChange{Queue: queue}); err != nil || done.Files != 1 {
			t.Fatalf("the drop has returned %+v, %v", done, err)
		}
		r.sender.verify(askVerify)
		if got := r.sender.verify(httpapi.Wait{}); len(got.Lacking) != 1 {
			t.Errorf("while the inbox may lack the file, got %+v", got)
		}

		_, id, _ := strings.Cut(queue, "@")
		r.must(admin.DeleteCollector(t.Context(), "files", id))
		time.Sleep(time.Minute)
		r.sender.wantVerified(askVerify, "b 2/2 resent 0 []")
		r.sender.stop()
		r.sender.start()
		if got := r.sender.verify(httpapi.Wait{}); len(got.Lacking) > 0 || got.Account.Delivered != 2 {
			t.Errorf("got %+v", got)
		}
	})
}
