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
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// leftOutAsOwn waits until the node's first outbox has left out so many of the node's own entries, and is OK.
func (r *resident) leftOutAsOwn(want int) {
	r.world.t.Helper()
	r.awaitOutbox(fmt.Sprint(want, " own entries"), func(s httpapi.Spool) bool {
		isCounted := slices.ContainsFunc(s.LeftOut, func(l httpapi.LeftOut) bool { return l.Kind == "own" && l.Entries == want })
		return isCounted && s.Status == httpapi.StatusOK
	})
}

func (r *resident) wantInbox(want ...string) {
	r.world.t.Helper()
	var got []string
	top := filepath.Join(r.dir, "in")
	r.world.must(filepath.WalkDir(top, func(path string, e os.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() && !strings.Contains(path, "/.relay/") {
			got = append(got, strings.TrimPrefix(path, top+"/"))
		}
		return err
	}))
	if !slices.Equal(got, want) {
		r.world.t.Errorf("the inbox of %s has %q, want %q", r.name, got, want)
	}
}

// wantTraced checks the reason that trace gives for a name.
func (r *resident) wantTraced(name, wantName, wantReason string) {
	r.world.t.Helper()
	steps := traceOf(r.world.t, r.Node, name).Steps
	if len(steps) != 1 || steps[0].Name != wantName || !strings.Contains(steps[0].Reason, wantReason) {
		r.world.t.Errorf("trace %s: got %+v", name, steps)
	}
}

func TestCopyOfTheNodesDirectoryLeavesItsOwnEntriesOut(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, hub := copyingHub(t, "")
		shop := w.addShop("shop", ", tree: true")
		nodetest.MustWrite(t, filepath.Join(hub.dir, "hosts"), "hosts")
		nodetest.MustWrite(t, filepath.Join(hub.dir, "out", "secret"), "only its name is the same")
		hub.restartEdited("copy: out,", "copy: ., tree: true, exclude: [ in ],")
		shop.awaitCopy("hosts", "hosts")
		hub.leftOutAsOwn(3) // relay.yaml, secret and data

		key, err := os.ReadFile(filepath.Join(hub.dir, "secret"))
		w.must(errors.Join(err, datadir.WriteSecret(filepath.Join(hub.dir, "secret"), strings.TrimSpace(string(key)))))
		w.must(os.Link(filepath.Join(hub.dir, "data", datadir.TokenFile), filepath.Join(hub.dir, "out", "linked")))
		state, err := hub.adminClient().Wait(t.Context(), httpapi.Wait{}, ignoreProgress)
		if err != nil || state.Outcome() != httpapi.WaitDelivered {
			t.Errorf("wait: got %+v, %v", state, err)
		}
		hub.leftOutAsOwn(4)
		shop.wantInbox("hosts", "out/secret")
		hub.wantTraced("relay.yaml", "relay.yaml", "the node's own")
		hub.wantTraced("data/token", "data", "the node's own")
		hub.wantTraced("data/missing", "data", "the node's own")
	})
}

func TestOutboxSendsNoHardLinkToTheNetworkKey(t *testing.T) {
	t.Parallel()
	for _, settings := range []string{"", "ordered: true,", "ready: rename,"} {
		simnet.Run(t, settings, func(t *testing.T) {
			hub := newWorld(t, "hub").members[0]
			link := func(name string) {
				hub.world.must(os.Link(filepath.Join(hub.dir, "secret"), filepath.Join(hub.dir, "out", name)))
			}
			hub.stop()
			link("hub.before")
			hub.restartEdited("spool: out,", "spool: out, "+settings)
			hub.leftOutAsOwn(1)
			link("hub.running")
			hub.send(hub, "later")
			hub.await("later")
			hub.leftOutAsOwn(2)
			hub.wantEmptyInbox()
		})
	}
}

// An earlier version may have queued such a link.
func TestQueuedOwnFileBecomesADeadLetter(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		hub, site := w.members[0], w.addSite("site")
		site.stop()
		token := filepath.Join(hub.dir, "token")
		nodetest.MustWrite(t, token, "secret")
		w.must(os.Link(token, filepath.Join(hub.dir, "out", "site.token")))
		hub.send(site, "other")
		hub.awaitOutbox("two queued files", func(s httpapi.Spool) bool { return s.Queued == 2 })
		time.Sleep(time.Minute)
		hub.stop()
		w.must(os.Rename(token, filepath.Join(hub.dir, "data", "other.token")))
		hub.start()
		site.start()
		site.await("other")
		hub.awaitOutbox("a dead letter", func(s httpapi.Spool) bool { return s.Dead == 1 && s.Queued == 0 })
		site.wantEmptyInbox()
	})
}

func TestArchiveAndStagingAreaAreNeverTheNodesOwn(t *testing.T) {
	t.Parallel()
	for _, settings := range []string{"spool: out, after: { archive: linked },", "copy: in2, spool: linked,"} {
		simnet.Run(t, settings, func(t *testing.T) {
			hub := newWorld(t, "hub").members[0]
			history := filepath.Join(hub.dir, "data", datadir.HistoryDir)
			hub.world.must(errors.Join(os.Mkdir(filepath.Join(hub.dir, "in2"), 0o750), os.Symlink(history, filepath.Join(hub.dir, "linked"))))
			hub.restartEdited("spool: out,", settings)
			hub.awaitOutbox("the cause", func(s httpapi.Spool) bool { return strings.Contains(s.Reason, "the node's own") })
			if found, _ := filepath.Glob(filepath.Join(history, ".*")); len(found) > 0 {
				t.Errorf("the node has created %q", found)
			}
		})
	}
}

func TestSenderCannotReplaceTheConfiguration(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, hub := copyingHub(t, "")
		shop := w.addShop("shop", ", on_conflict: replace")
		shop.restartEdited("spool: in", "spool: .")
		w.awaitOK(shop)
		for _, name := range []string{"relay.yaml", "secret", "list"} {
			mustDrop(t, hub.dir, name, "from the sender")
		}
		awaitFile(t, shop.Node, filepath.Join(shop.dir, "list"), "from the sender")
		hub.awaitOutbox("two dead letters", func(s httpapi.Spool) bool { return s.Dead == 2 })
		for _, name := range []string{"relay.yaml", "secret"} {
			if text, err := os.ReadFile(filepath.Join(shop.dir, name)); err != nil || string(text) == "from the sender" {
				t.Errorf("%s: got %q, %v", name, text, err)
			}
		}
	})
}

// The rule for links permits these links, because the node's user has made them. Only the second guard remains.
func TestCopiedDirectoryThatLeadsToTheDataDirectoryStops(t *testing.T) {
	t.Parallel()
	for _, target := range []string{"data", "data/history"} {
		simnet.Run(t, target, func(t *testing.T) {
			w, hub := copyingHub(t, "")
			shop, out := w.addShop("shop", ""), filepath.Join(hub.dir, "out")
			mustDrop(t, hub.dir, "list", "first")
			shop.awaitCopy("list", "first")
			w.must(errors.Join(os.Rename(out, out+".old"), os.Symlink(target, out)))
			hub.awaitOutbox("the cause", func(s httpapi.Spool) bool { return strings.Contains(s.Reason, "the node's own") })
			time.Sleep(time.Minute)
			shop.wantInbox("list")
		})
	}
}

// Any user could have made a link in a directory with the mode 0777.
func TestRejectedLinkStopsOnlyItsDirectory(t *testing.T) {
	t.Parallel()
	for name, target := range map[string]string{"a-out": "private", "a-in": "b-in"} {
		simnet.Run(t, name, func(t *testing.T) {
			r := newTwoRelays(t)
			r.must(errors.Join(r.Close(), os.Mkdir(r.path("private"), 0o700), os.Mkdir(r.path("open"), 0o700), os.Chmod(r.path("open"), 0o777)))
			nodetest.MustWrite(t, r.path("private/a.secret"), "secret")
			path := r.path(name)
			r.must(errors.Join(os.Rename(path, path+".away"), os.Symlink("open/link", path), os.Symlink("../"+target, r.path("open/link"))))
			cfg, err := r.loadForStart()
			r.must(err)
			r.Node = mustOpen(t, cfg)
			r.reports(name, httpapi.StatusStuck, "does not follow the symbolic link", `use the real path "`+config.Resolve(r.path(target))+`"`)
			r.relays("b", "1")
			if steps := traceOf(t, r.Node, "a.secret").Steps; len(steps) > 0 {
				t.Errorf("trace has looked behind the link: %+v", steps)
			}
			r.must(errors.Join(os.Remove(path), os.Rename(path+".away", path)))
			r.relays("a", "2")
		})
	}
}

func TestConfigKnowsTheSubdirectoriesOfTheDataDirectory(t *testing.T) {
	want := []string{datadir.RaftDir, datadir.HistoryDir, datadir.PreviousDir, datadir.CopiesDir}
	if got := config.StateDirs(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
