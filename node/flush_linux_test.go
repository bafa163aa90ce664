package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/bucket"
)

// flushInBackground begins to flush the node, and returns a function that waits for the result.
func (r *resident) flushInBackground(timeout time.Duration) func() error {
	n, result := r.Node, make(chan error, 1)
	r.Node = nil
	go func() { result <- n.FlushAndClose(time.Now().Add(timeout)) }()
	return func() error { return <-result }
}

func TestFlushWaitsForAnOpenHiddenFile(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		shop := w.addSite("shop")
		hidden := filepath.Join(shop.dir, "out", ".last")
		file, err := os.Create(hidden)
		w.must(err)
		flushed := shop.flushInBackground(time.Minute)
		<-time.After(30 * time.Second)
		_, err = file.WriteString("last")
		w.must(errors.Join(err, file.Close(), os.Rename(hidden, filepath.Join(shop.dir, "out", "hub.last"))))
		w.must(flushed())
		w.members[0].await("last")
	})
}

func TestFlushWaitsForFilesThatFollowEachOther(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		shop, labels := w.addSite("shop"), []string{"a", "b", "c", "d"}
		flushed := shop.flushInBackground(time.Minute)
		for _, label := range labels {
			<-time.After(1500 * time.Millisecond)
			shop.send(w.members[0], label)
		}
		w.must(flushed())
		for _, label := range labels {
			w.members[0].await(label)
		}
	})
}

func TestFlushDoesNotSucceedWhileABucketIsOpen(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		shop := w.addSite("shop")
		maker, err := bucket.Open(bucket.Config{Dir: filepath.Join(shop.dir, "out")})
		w.must(err)
		if err := shop.flushInBackground(20 * time.Second)(); !errors.Is(err, ErrUndelivered) {
			t.Errorf("got %v, want ErrUndelivered", err)
		}
		w.must(maker.Close())
	})
}

// addPod starts a site without an inbox, and waits until the first member lists it. site is the name in its token, or "".
func (w *world) addPod(name, site string) *resident {
	w.t.Helper()
	hub := w.members[0]
	token, err := hub.adminClient().NewToken(w.t.Context(), httpapi.TokenRequest{Site: site, Valid: "720h", Scopes: []string{"send:*"}})
	w.must(err)
	pod := w.add(name, token.Text, fmt.Sprintf(worldNode+`network: { token_file: secret, servers: [ "https://%[2]s:%[3]s" ] }`, name, hub.name, httpapi.DefaultPort))
	nodetest.Eventually(w.t, name+" is listed", func() (bool, string) {
		sites := hub.network.Sites()
		return slices.ContainsFunc(sites, func(s httpapi.Site) bool { return s.Name == name }), fmt.Sprintf("%+v", sites)
	})
	return pod
}

func TestShortLivedSiteStaysListedOnlyIfItLeavesFiles(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		hub, clean, named, lossy := w.members[0], w.addPod("clean", ""), w.addPod("named", "named"), w.addPod("lossy", "")
		clean.send(hub, "a")
		mustDrop(t, lossy.dir, "nowhere.1", "")
		mustDrop(t, lossy.dir, "nowhere.2", "")
		w.must(errors.Join(clean.flushInBackground(time.Minute)(), named.flushInBackground(time.Minute)()))
		if err := lossy.flushInBackground(10 * time.Second)(); !errors.Is(err, ErrUndelivered) {
			t.Errorf("got %v, want ErrUndelivered", err)
		}
		sites := hub.network.Sites()
		if len(sites) != 2 || sites[1].Name != "named" {
			t.Fatalf("got %+v, want lossy and named", sites)
		}
		if s := sites[0]; s.Status != httpapi.StatusStuck || s.Backlog != 2 || !s.Silent || s.Reason != "ended with 2 undelivered files" {
			t.Errorf("got %+v", s)
		}
		lossy.start()
		nodetest.Eventually(t, "the site's return", func() (bool, string) {
			s := hub.network.Sites()[0]
			return !s.Silent && s.Code != spool.CodeEnded, fmt.Sprintf("%+v", s)
		})
	})
}

func TestFlushCountsTheEntriesThatItLeavesOut(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, hub := copyingHub(t, "")
		w.addShop("shop", "")
		n := hub.Node
		nodetest.MustWrite(t, filepath.Join(hub.dir, "out", ".env"), "stays")
		w.must(os.Symlink(".env", filepath.Join(hub.dir, "out", "link")))
		w.must(hub.flushInBackground(time.Minute)())
		if got := n.LeftOutOfFlush(); got != 2 {
			t.Errorf("got %+v", n.outboxes.Flusher.Backlogs())
		}
	})
}
