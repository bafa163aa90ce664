package systemtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// A copy of an outbox closes the epoch that its original still uses.
func TestCopiedOutboxAtAnotherSiteHarmsNeither(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	in, original, clone := w.netInbox("", "sales"), w.outbox("original", "sales"), w.outbox("clone", "sales")
	hub := w.member("hub", in)
	withKey(w.networkKey("key"), hub)
	hub.startReady()
	token := hub.invitedToken("a", "--send", "sales")
	a := w.site("a", token, []*node{hub}, original)
	a.startReady()
	original.put("first")
	in.awaitFile("first")

	a.stop()
	if err := os.Rename(hub.invitedToken("renamed", "--send", "sales"), token); err != nil {
		t.Fatal(err)
	}
	a.startReady()
	original.put("renamed")
	in.awaitFile("renamed")
	if log, err := os.ReadFile(filepath.Join(w.dir, "hub.log")); err != nil || strings.Contains(string(log), "outbox id of another sender") {
		t.Fatalf("a renamed site has lost its outbox id: %v\n%s", err, log)
	}

	if err := os.Mkdir(filepath.Join(clone.dir, ".relay"), 0o750); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{".relay/spool-id", ".relay/epochs"} {
		text, err := os.ReadFile(filepath.Join(original.dir, name))
		if err != nil {
			t.Fatal(err)
		}
		w.writeFile(filepath.Join(clone.dir, name), string(text))
	}
	batch := dropFiles(t, clone.dir, "clone", 10, 20, 30, 40, 50)
	b := w.site("b", hub.invitedToken("b", "--send", "sales"), []*node{hub}, clone)
	b.startReady()
	awaitFiles(t, batch, in)
	b.awaitQueued(clone.name, 0)
	b.stop()
	original.put("later")
	in.awaitFile("later")
}
