package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// largeText returns content that is large enough to be sent from its original.
func largeText(letter string) string { return strings.Repeat(letter, 32<<20+1) }

// queuedModes returns the types of the entries in the queues of a copied directory: "L" for a loan, and "-" for a copy.
func (r *resident) queuedModes() (modes string) {
	paths, err := filepath.Glob(filepath.Join(r.dir, "data", "copies", "*", ".relay", "queues", "*", "*"))
	r.world.must(err)
	for _, path := range paths {
		if st, err := os.Lstat(path); err == nil {
			modes += st.Mode().String()[:1]
		}
	}
	return modes
}

// modesAfter returns the first result of queuedModes that differs from the given one.
func (r *resident) modesAfter(modes string) string {
	for range 30_000 {
		if next := r.queuedModes(); next != modes {
			return next
		}
		time.Sleep(time.Millisecond)
	}
	return modes
}

// lendFile returns while the hub has the loan of a new file. The delay keeps the upload from ending at once.
func lendFile(t *testing.T, inbox, outbox string) (hub, shop *resident) {
	w, hub := copyingHub(t, ", compress: never"+outbox)
	shop = w.addShop("shop", inbox)
	simnet.Of(t).Host("shop").SetDelay(time.Millisecond)
	mustDrop(t, hub.dir, "dump", largeText("a"))
	if modes := hub.modesAfter(""); modes != "L" {
		t.Fatalf("the queue has %q, want a loan", modes)
	}
	return hub, shop
}

func (r *resident) wantDeliveredOnce(to *resident, content string) {
	r.world.t.Helper()
	waited, err := r.adminClient().Wait(r.world.t.Context(), httpapi.Wait{}, func(httpapi.Waited) {})
	if err != nil || waited.Outcome() != httpapi.WaitDelivered {
		r.world.t.Fatalf("the wait says %+v: %v", waited, err)
	}
	to.awaitCopy("dump", content)
	if copies := to.countCopies("dump*"); copies != 1 {
		r.world.t.Errorf("the inbox has %d files, want 1", copies)
	}
	if failures := r.Spools().Spools[0].Outbox.Failures; len(failures) > 0 {
		r.world.t.Errorf("attempts have failed: %v", failures)
	}
}

func TestLargeFileIsSentFromItsOriginal(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		hub, shop := lendFile(t, "", "")
		if modes := hub.modesAfter("L"); modes != "" {
			t.Fatalf("the queue has %q after the loan, want nothing", modes)
		}
		hub.wantDeliveredOnce(shop, largeText("a"))
	})
}

func TestOriginalThatChangesDuringItsUploadIsNotPublished(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		hub, shop := lendFile(t, ", on_conflict: suffix", "")
		path := filepath.Join(hub.dir, "out", "dump")
		nodetest.MustWrite(t, path, largeText("b"))
		hub.world.must(os.Chtimes(path, time.Now(), time.Now()))
		hub.wantDeliveredOnce(shop, largeText("b"))
	})
}

func TestSlowUploadNoLongerNeedsItsOriginal(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		hub, shop := lendFile(t, "", ", rate: 4MB/s")
		if modes := hub.modesAfter("L"); modes != "-" {
			t.Fatalf("the queue has %q after the loan, want a copy", modes)
		}
		mustDrop(t, hub.dir, "other", "an empty directory would fail the wait")
		hub.world.must(os.Remove(filepath.Join(hub.dir, "out", "dump")))
		hub.wantDeliveredOnce(shop, largeText("a"))
	})
}

func TestRetainedFileIsNotSentFromItsOriginal(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		hub, shop := lendFile(t, ", acknowledge: processed", "")
		if hub.modesAfter("L") != "-" || shop.countCopies("dump*") > 0 {
			t.Fatal("the inbox had the file before its sender had a copy")
		}
		shop.awaitCopy("dump", largeText("a"))
	})
}

// orphanLoan replaces the staging area during an upload, and returns its path once the status has the remedy.
func orphanLoan(t *testing.T) (hub, shop *resident, staging string) {
	hub, shop = lendFile(t, "", ", rate: 4MB/s")
	staging = hub.Spools().Spools[0].Path
	hub.world.must(errors.Join(os.Rename(staging, staging+".old"), os.Mkdir(staging, 0o750)))
	hub.outboxes.Check()
	hub.awaitOrphanRemedy(true)
	return hub, shop, staging
}

func (r *resident) awaitOrphanRemedy(isShown bool) {
	checkUntil(r.world.t, r.Node, "a change of the remedy", func() (bool, string) {
		all := r.Spools().Spools
		hasRemedy := func(s httpapi.Spool) bool { return strings.HasPrefix(s.Remedy, "move the replaced staging area back") }
		return slices.ContainsFunc(all, hasRemedy) == isShown, fmt.Sprintf("%+v", all)
	})
}

func TestLoanInAReplacedStagingAreaWaitsForItsReturn(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		hub, shop, staging := orphanLoan(t)
		hub.world.must(errors.Join(removeInUse(t, staging), os.Rename(staging+".old", staging)))
		shop.awaitCopy("dump", largeText("a"))
	})
}

func TestDeletingAReplacedStagingAreaDoesNotHideTheUnsentFile(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		hub, _, staging := orphanLoan(t)
		hub.world.must(removeInUse(t, staging+".old"))
		hub.awaitOrphanRemedy(false)
		if s := hub.Spools().Spools[0]; s.Status == httpapi.StatusOK || !strings.Contains(s.Remedy, "confirm") {
			t.Errorf("the outbox does not ask which files to send: %+v", s)
		}
	})
}
