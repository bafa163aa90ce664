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
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// addCopier starts a site that copies its directory "out" to the cluster prices.
func (w *world) addCopier(name string) *resident {
	site := w.add(name, w.siteToken(name), fmt.Sprintf(`
name: %s
data_dir: data
network: { token_file: secret, tunnel: true, servers: [ "https://hub:10088" ] }
uploaders: [ { copy: out, nexthop: '"prices"' } ]`, name))
	w.awaitOK(site)
	return site
}

// putAged moves a file with an old modification time into a directory of the node.
func (r *resident) putAged(path, content string, days int) {
	draft, mtime := filepath.Join(r.dir, "draft"), time.Now().AddDate(0, 0, -days)
	nodetest.MustWrite(r.world.t, draft, content)
	r.world.must(os.Chtimes(draft, mtime, mtime))
	r.world.must(os.Rename(draft, filepath.Join(r.dir, path)))
}

// wantWaited waits for the node's only directory, and compares its account.
func (r *resident) wantWaited(delivered, leftOut int) httpapi.WaitedDirectory {
	t := r.world.t
	t.Helper()
	state, err := r.adminClient().Wait(t.Context(), httpapi.Wait{}, ignoreProgress)
	r.world.must(err)
	d := state.Directories[0]
	hasCounts := d.Account.Delivered == delivered && d.Account.LeftOut == leftOut && len(d.LeftOut) == leftOut
	if !hasCounts || d.Outcome != httpapi.WaitDelivered {
		t.Fatalf("got %+v, want %d delivered and %d left out", d, delivered, leftOut)
	}
	return d
}

func TestFileThatLosesAgainstAnotherNodeIsLeftOut(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"copy", "spool"} {
		simnet.Run(t, key, func(t *testing.T) {
			w, south := copyingHub(t, "")
			south.restartEdited("copy: out", key+": out")
			shop, north := w.addShop("shop", ", on_conflict: replace"), w.addCopier("north")
			for _, name := range []string{"report", "same"} {
				mustDrop(t, north.dir, name, "north")
				shop.awaitCopy(name, "north")
			}
			north.stop()
			south.putAged("out/report", "south", 1)
			south.putAged("out/same", "north", 1)
			got := south.wantWaited(1, 1).LeftOut[0]
			hasTexts := strings.Contains(got.Reason, "version of north") && strings.Contains(got.Remedy, "prices,by-sender")
			if got.Kind != "conflict" || got.Sample != "report" || !hasTexts {
				t.Errorf("got %+v", got)
			}
			trace, err := south.adminClient().Trace(t.Context(), "report", false)
			w.must(err)
			if !slices.ContainsFunc(trace.Steps, func(s httpapi.Step) bool { return s.Step == httpapi.StepDelivered && s.Winner == "north" }) {
				t.Errorf("no step names the winner: %+v", trace.Steps)
			}

			south.stop()
			south.start()
			kept := map[string]int{"copy": 1}[key] // an outbox counts deliveries from its start
			south.wantWaited(kept, 1)
			shop.stop() // the wait must begin while the loss lasts
			south.putAged("out/report", "later", 0)
			waited := make(chan struct{})
			go func() {
				defer close(waited)
				south.wantWaited(kept+1, 0)
			}()
			time.Sleep(10 * time.Second)
			shop.start()
			<-waited
			shop.awaitCopy("report", "later")

			south.putAged("out/same", "south", 2)
			south.wantWaited(1, 1)
			if key == "spool" {
				south.stop()
				shop.stop()
				time.Sleep(outbox.ConflictTime)
				south.start()
				south.wantWaited(0, 0)
			}
		})
	}
}

func TestStoredRequestToWinReachesTheInbox(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, south := copyingHub(t, "")
		shop, north := w.addShop("shop", ", on_conflict: replace"), w.addCopier("north")
		mustDrop(t, north.dir, "report", "north")
		shop.awaitCopy("report", "north")
		path := filepath.Join(south.cfg.Uploaders[0].Spool, ".relay", "conflicts")
		south.stop()
		nodetest.MustWrite(t, path, `{"name":"report","queue":"prices@","at":"`+time.Now().Format(time.RFC3339)+`","wins":true}`)
		south.putAged("out/report", "south", 1)
		south.putAged("out/other", "makes a batch", 1)
		south.start()
		south.wantWaited(2, 0)
		shop.awaitCopy("report", "south")
	})
}

func TestRestoredFileReplacesTheVersionOfItsOwnNode(t *testing.T) {
	t.Parallel()
	for name, restore := range map[string]func(site *resident){
		"to a new path": func(site *resident) {
			site.world.must(os.Rename(filepath.Join(site.dir, "out"), filepath.Join(site.dir, "restored")))
			site.editSettings("copy: out", "copy: restored")
			site.putAged("restored/app.conf", "last week", 7)
		},
		"from an inbox": func(site *resident) {
			site.putAged("out/app.conf", "last week", 7)
			dir, err := disk.Open(filepath.Join(site.dir, "out"))
			site.world.must(err)
			f, err := dir.Append("app.conf")
			site.world.must(err)
			site.world.must(errors.Join(f.SetTag("n9"), f.Close(), dir.Close()))
		},
		"without the data directory": func(site *resident) {
			site.world.must(os.RemoveAll(filepath.Join(site.dir, "data")))
			site.world.must(os.WriteFile(filepath.Join(site.dir, "secret"), []byte(site.world.siteToken("a")), 0o600))
			site.putAged("out/app.conf", "last week", 7)
		},
	} {
		simnet.Run(t, name, func(t *testing.T) {
			w, _ := copyingHub(t, "")
			shop, site := w.addShop("shop", ", on_conflict: replace"), w.addCopier("a")
			site.putAged("out/app.conf", "broken", 0)
			shop.awaitCopy("app.conf", "broken")
			site.stop()
			restore(site)
			site.start()
			shop.awaitCopy("app.conf", "last week")
		})
	}
}

func TestWaitCountsALossAlthoughTheFileHasChangedSince(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, south := copyingHub(t, "")
		shop, north := w.addShop("shop", ", on_conflict: replace"), w.addCopier("north")
		mustDrop(t, north.dir, "report", "north")
		shop.awaitCopy("report", "north")
		south.wantWaited(0, 0)
		shop.stop()
		south.putAged("out/report", "south", 1)
		waited := make(chan httpapi.Waited, 1)
		go func() {
			state, err := south.adminClient().Wait(t.Context(), httpapi.Wait{}, ignoreProgress)
			if err != nil {
				t.Error(err)
			}
			waited <- state
		}()
		time.Sleep(10 * time.Second)
		f, err := os.OpenFile(filepath.Join(south.dir, "out/report"), os.O_WRONLY|os.O_APPEND, 0)
		w.must(err)
		_, err = f.WriteString("more")
		w.must(err)
		time.Sleep(2 * time.Minute)
		shop.start()
		if got := (<-waited).Directories[0].LeftOut; len(got) != 1 || got[0].Kind != "conflict" {
			t.Errorf("got %+v", got)
		}
		w.must(f.Close())
	})
}
