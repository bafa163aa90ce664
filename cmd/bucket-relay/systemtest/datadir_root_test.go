//go:build root && linux

package systemtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// Every kind of node restarts and delivers while data_dir has neither bytes nor inodes left. The members
// and client nodes also have a new collector, whose id and port cannot be saved yet.
func TestStartOnAFullDataDir(t *testing.T) {
	tier.Gate(t)
	needRoot(t)
	t.Parallel()
	for _, kind := range []string{"static", "member", "client"} {
		for _, keyed := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s key %v", kind, keyed), func(t *testing.T) {
				busySlots.parallel(t)
				testStartOnAFullDataDir(t, kind, keyed)
			})
		}
	}
}

func testStartOnAFullDataDir(t *testing.T, kind string, keyed bool) {
	w := newWorld(t)
	out, key := w.outbox("out", "c"), w.networkKey("key")
	var n *node
	var in *inbox
	switch kind {
	case "static":
		in = w.inbox("in", "c")
		n = w.node("n1", out, in)
	case "member":
		in = w.netInbox("in", "c")
		n = w.member("n1", out, in)
		bootstrapTogether(n)
	case "client":
		in = w.netInbox("in", "c")
		hub := w.member("hub", in)
		bootstrapTogether(hub)
		if n = w.client("open", []*node{hub}, out); keyed {
			withKey(key, hub)
			n = w.closedClient("closed", w.token(key, "send:c", "collect:later"), []*node{hub}, out)
		}
		hub.startReady()
	}
	var env []string
	if keyed && kind != "client" {
		env = []string{"BUCKET_RELAY_KEY_FILE=" + key}
	}
	mountTmpfs(t, n.dataDir(), "size=4m,nr_inodes=64")
	n.startReady(env...)
	mustRelay(t, out, []*inbox{in}, 3)
	n.stop()

	// Without its token and its key pair, the node must write files that it cannot overwrite in place.
	for _, name := range []string{"token", "client.json"} {
		if err := os.RemoveAll(filepath.Join(n.dataDir(), name)); err != nil {
			t.Fatal(err)
		}
	}
	fillers := []string{fillBytes(t, n.dataDir()), fillInodes(t, n.dataDir())}
	if kind != "static" {
		n.inboxes = append(n.inboxes, w.netInbox("later", "later"))
	}
	n.start(env...)
	mustRelay(t, out, []*inbox{in}, 3)

	for _, filler := range fillers {
		if err := os.RemoveAll(filler); err != nil {
			t.Fatal(err)
		}
	}
	n.awaitReady()
	if kind != "static" {
		awaitContent(t, filepath.Join(n.dataDir(), "collectors.json"), `"later"`)
	}
	if len(env) > 0 {
		awaitContent(t, filepath.Join(n.dataDir(), "token"), "\n")
	}
}

// awaitContent waits until a file contains a text.
func awaitContent(t *testing.T, path, want string) {
	t.Helper()
	nodetest.Within(t, waitLimit, want+" in "+path, func() (bool, string) {
		got, err := os.ReadFile(path)
		return strings.Contains(string(got), want), fmt.Sprintf("%q, %v", got, err)
	})
}

// A member whose data_dir hangs keeps its table current, and delivers to a collector that registers meanwhile.
// It also keeps delivering after that disk has failed.
func TestFrozenDataDir(t *testing.T) {
	needRoot(t)
	waitingSlots.parallel(t)
	w := newWorld(t)
	out, in := w.outbox("out", "c"), w.netInbox("in", "c")
	frozen, n2, n3 := w.member("n1", out), w.member("n2", in), w.member("n3")
	d := newDisk(t, frozen.dataDir(), 32)
	bootstrapTogether(frozen, n2, n3)
	startAll(frozen, n2, n3)
	mustRelay(t, out, []*inbox{in}, 3)

	d.run("fsfreeze", "--freeze", d.dir)
	thaw := sync.OnceFunc(func() { d.run("fsfreeze", "--unfreeze", d.dir) })
	defer thaw()
	late := w.netInbox("late", "c")
	w.client("site", []*node{n2}, late).startReady()
	nodetest.Within(t, waitLimit, "the node to report its disk", func() (bool, string) {
		st := frozen.status()
		return strings.Contains(st.Reason, "has not responded"), fmt.Sprintf("%+v", st)
	})
	frozen.awaitCollectors("in", "late")
	mustRelay(t, out, []*inbox{in, late}, 3)

	thaw()
	frozen.awaitReady()

	d.cut()
	w.client("other", []*node{n2}, w.netInbox("unused", "d")).startReady() // an idle follower seldom probes its disk
	nodetest.Within(t, waitLimit, "the node to report the I/O error", func() (bool, string) {
		st := frozen.status()
		return st.Status == "stuck" && strings.Contains(st.Remedy, "then restart this node"), fmt.Sprintf("%+v", st)
	})
	mustRelay(t, out, []*inbox{in, late}, 3)
}
