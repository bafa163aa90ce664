package node

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// wantInboxEntries compares the number of entries beside .relay.
func (r *resident) wantInboxEntries(n int) {
	r.world.t.Helper()
	entries, err := os.ReadDir(filepath.Join(r.dir, "in"))
	if err != nil || len(entries) != n+1 {
		r.world.t.Fatalf("the inbox of %s has %v, %v; want %d entries", r.name, entries, err, n)
	}
}

func TestSecondMachineDestroysNoFileOfATree(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, south := copyingHub(t, "")
		shop, north := w.addShop("shop", ", tree: true"), w.addCopier("north")
		north.putAged("out/IMG.JPG", "wedding", 0)
		shop.awaitCopy("IMG.JPG", "wedding")
		south.putAged("out/IMG.JPG", "holiday", 7)
		south.putAged("out/other", "makes a batch", 7)
		south.wantWaited(2, 0)
		shop.awaitCopy("IMG.JPG", "holiday")
		shop.awaitCopy("IMG~2.JPG", "wedding")

		south.stop()
		south.start()
		want := httpapi.KeptBoth{Files: 1, Name: "IMG.JPG", Beside: "IMG~2.JPG"}
		if got := south.wantWaited(2, 0).Account.KeptBoth; got != want {
			t.Errorf("the wait reports %+v", got)
		}
		if notes := shop.Spools().Spools[0].Notes; len(notes) != 1 {
			t.Errorf("the inbox reports %q", notes)
		}

		north.stop()
		shop.stop()
		south.stop()
		time.Sleep(outbox.ConflictTime)
		south.start()
		if got := south.wantWaited(2, 0).Account.KeptBoth; got.Files != 0 {
			t.Errorf("after a day, the wait reports %+v", got)
		}
	})
}

func TestReplacedNodeRemainsTheSourceOfItsFiles(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, _ := copyingHub(t, "")
		shop, site := w.addShop("shop", ", tree: true"), w.addCopier("a")
		site.putAged("out/app.conf", "broken", 0)
		shop.awaitCopy("app.conf", "broken")
		site.stop()
		w.must(os.RemoveAll(filepath.Join(site.dir, "data")))
		w.must(os.WriteFile(filepath.Join(site.dir, "secret"), []byte(w.siteToken("a")), 0o600))
		site.putAged("out/app.conf", "last week", 7)
		site.start()
		shop.awaitCopy("app.conf", "last week")
		shop.wantInboxEntries(1)
	})
}

func TestPlainInboxHasTheCurrentFiles(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, hub := copyingHub(t, "")
		first := w.addShop("first", "")
		hub.putAged("out/prices.csv", "apples 40.00", 0)
		first.awaitCopy("prices.csv", "apples 40.00")
		hub.putAged("out/prices.csv", "apples 0.40", 7)
		first.awaitCopy("prices.csv", "apples 0.40")
		first.wantInboxEntries(1)

		late, consumer := w.addShop("late", ""), w.addShop("consumer", ", on_conflict: suffix")
		hub.wantWaited(1, 0)
		late.awaitCopy("prices.csv", "apples 0.40")
		consumer.wantInboxEntries(0)
		consumer.restartEdited(", on_conflict: suffix", "") // as after an upgrade
		hub.wantWaited(1, 0)
		consumer.wantInboxEntries(0)
	})
}

func TestConsumerThatTakesTheWholeInboxCausesNoRefill(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, hub := copyingHub(t, "")
		w.addShop("first", "")
		hub.putAged("out/order", "one", 0)
		hub.wantWaited(1, 0)
		shop := w.addShop("shop", "")
		shop.awaitCopy("order", "one")
		hub.wantWaited(1, 0)
		shop.stop()
		w.must(os.Rename(filepath.Join(shop.dir, "in"), filepath.Join(shop.dir, "taken")))
		w.must(os.Mkdir(filepath.Join(shop.dir, "in"), 0o750))
		shop.start()
		hub.stop()
		hub.start()
		hub.putAged("out/next", "two", 0)
		hub.wantWaited(2, 0)
		shop.wantInboxEntries(1)
	})
}

func TestPlainInboxIsRefilledOnAReplacedMachine(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		lost     [][]string // the directories that are new at each start
		settings string     // of the last start
		want     int
	}{
		"new machine":             {[][]string{{"data", "in"}}, "", 2},
		"new machine with tree":   {[][]string{{"data", "in"}}, ", tree: true", 2},
		"new machine of consumer": {[][]string{{"data", "in"}}, ", on_conflict: suffix", 1},
		"new node":                {[][]string{{"data"}}, "", 1},
		"new disk, then new node": {[][]string{{"in"}, {"data"}}, "", 1},
	} {
		simnet.Run(t, name, func(t *testing.T) {
			w, hub := copyingHub(t, "")
			shop := w.addShop("shop", "")
			hub.putAged("out/taken", "one", 0)
			hub.putAged("out/kept", "two", 0)
			hub.wantWaited(2, 0)
			w.must(os.Remove(filepath.Join(shop.dir, "in", "taken")))
			hub.stop()
			hub.start()
			for _, dirs := range c.lost {
				shop.stop()
				for _, dir := range dirs {
					w.must(os.RemoveAll(filepath.Join(shop.dir, dir)))
				}
				w.must(os.MkdirAll(filepath.Join(shop.dir, "in"), 0o750))
				shop.putAged("in/kept", "two", 7)
				replaced, err := hub.adminClient().ReplaceSite(t.Context(), "shop", httpapi.SiteReplacement{})
				w.must(err)
				w.must(os.WriteFile(filepath.Join(shop.dir, "secret"), []byte(replaced.Token.Text), 0o600))
				shop.editSettings("spool: in", "spool: in"+c.settings)
				shop.start()
				w.awaitOK(shop)
				hub.wantWaited(2, 0)
			}
			shop.wantInboxEntries(c.want)
		})
	}
}

func TestInvitedSiteDelaysNoOtherInbox(t *testing.T) {
	t.Parallel()
	for _, tree := range []string{"", ", tree: true"} {
		simnet.Run(t, "copy"+tree, func(t *testing.T) {
			w, hub := copyingHub(t, ", copy_buffer: 1MiB"+tree)
			_, err := hub.adminClient().NewToken(t.Context(), httpapi.TokenRequest{Site: "absent", Valid: "720h", Scopes: []string{"collect:prices"}, Reserve: true})
			w.must(err)
			shop := w.addShop("shop", tree)
			for _, name := range []string{"a", "b", "c", "d"} {
				began, content := time.Now(), strings.Repeat(name, 600_000)
				hub.putAged("out/"+name, content, 1)
				shop.awaitCopy(name, content)
				if took := time.Since(began); took > 30*time.Second {
					t.Errorf("%s took %v", name, took)
				}
			}
			const want = "absent has not joined yet"
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			var unasked []httpapi.UnaskedInbox
			_, _ = hub.adminClient().Wait(ctx, httpapi.Wait{}, func(s httpapi.Waited) { unasked = s.Directories[0].Unasked }) // it times out
			if len(unasked) != 1 || !strings.Contains(unasked[0].Reason, want) || !strings.Contains(unasked[0].Reason, "sites revoke absent") {
				t.Errorf("got %+v", unasked)
			}
			if tree != "" {
				hub.awaitOutbox(want, func(s httpapi.Spool) bool {
					return strings.Contains(s.Reason, want) && strings.Contains(s.Remedy, "sites revoke absent")
				})
			}
		})
	}
}

func TestConsumerThatRemovesTheNextVersionUnreadGetsItAgain(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, hub := copyingHub(t, "")
		shop := w.addShop("shop", "")
		for _, version := range []string{"read", "unread"} {
			hub.putAged("out/list", version, 0)
			shop.awaitCopy("list", version)
		}
		hub.stop()
		w.must(os.Remove(filepath.Join(shop.dir, "in", "list")))
		shop.awaitCopy("list", "unread")
	})
}
