package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history/trace"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

func TestTraceFollowsAFileThroughItsNode(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, `'name startsWith "gone" ? "gone" : name startsWith "none" ? nil : "c"'`)
		n, err := environmentOf(t).Open(t.Context(), cfg, "test", nil)
		if err != nil {
			t.Fatal(err)
		}
		names := []string{"a.json", `"quoted", "event":"missed".json`, "<b onclick=x>&amp;.html", "ü\\n.txt"}
		for _, name := range names {
			nodetest.MustWrite(t, filepath.Join(dir, "in", name), "was there")
			mustDrop(t, dir, name, "hello")
		}
		all := []string{"taken", "received", "delivered", "unread", "unread"}
		for _, name := range names {
			found := mustTrace(t, n, name, all...)
			for i, s := range found.Steps[:3] {
				if s.Name != name || s.Node != "n1" || *s.Size != 5 || i > 0 && (s.PublishedAs == "" || s.SHA256 == "" || s.Queue != "c@c1") || s.ID != found.Steps[0].ID {
					t.Errorf("%s: %+v", name, s)
				}
			}
			mustTrace(t, n, found.Steps[0].ID, "taken", "received", "delivered", "unread")
		}
		mustDrop(t, dir, "none.json", "hello")
		if s := mustTrace(t, n, "none.json", "not-taken").Steps[0]; !s.Now || s.Reason == "" || s.Spool != "out" {
			t.Errorf("%+v", s)
		}
		mustTrace(t, n, "a.jso")
		mustTrace(t, n, "../in/a.json")
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}

		// The history survives a restart. A file that was removed from the inbox is no longer unread.
		if err := os.Remove(filepath.Join(dir, "in", "a.json")); err != nil {
			t.Fatal(err)
		}
		n = mustOpen(t, cfg)
		mustTrace(t, n, "a.json", all[:4]...)
	})
}

func TestTraceExplainsAFileInADirectoryThatIsNotSent(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
		if err := os.Mkdir(filepath.Join(dir, "out", "sub"), 0o750); err != nil {
			t.Fatal(err)
		}
		nodetest.MustWrite(t, filepath.Join(dir, "out", "sub", "a"), "x")
		n := mustOpen(t, cfg)
		nodetest.Eventually(t, "the remedy", func() (bool, string) {
			s := mustTrace(t, n, "sub/a", "not-taken").Steps[0]
			return strings.Contains(s.Remedy, " --subdirectories`"), fmt.Sprintf("%+v", s)
		})
	})
}

func TestTraceExplainsWhyAFileWaits(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '', cluster: away } ]")
		nodetest.MustWrite(t, filepath.Join(dir, "static.yaml"), fmt.Sprintf(`clusters: { c: [ { id: c1, address: 127.0.0.1, port: %d } ], away: [ { id: a1, address: 127.0.0.1, port: %d } ] }`,
			nodetest.FreePort(t), nodetest.FreePort(t)))
		n := mustOpen(t, mustLoadFile(t, cfg.File))
		mustDrop(t, dir, "a.json", "hello")
		var s httpapi.Step
		nodetest.Eventually(t, "a reason", func() (bool, string) {
			s = mustTrace(t, n, "a.json", "taken", "waiting").Steps[1]
			return s.Reason != "", fmt.Sprintf("%+v", s)
		})
		if !s.Now || s.Queue != "away@a1" || s.Remedy == "" || s.Next == nil || s.At == nil {
			t.Errorf("%+v", s)
		}
		nodes := traceOf(t, n, "a.json").Nodes
		if len(nodes) != 2 || nodes[1].Name != "node of a1" || nodes[1].Error == "" {
			t.Errorf("unqueried nodes: %+v", nodes)
		}

		// An operator drops the queue.
		if _, err := clientOf(t, n).DropQueue(t.Context(), httpapi.QueueChange{Queue: "away@a1", Before: s.At.AddDate(1, 0, 0)}); err != nil {
			t.Fatal(err)
		}
		mustTrace(t, n, "a.json", "taken", "removed")
	})
}

// A file becomes a dead letter, is retried, becomes a dead letter again and is removed.
func TestTraceFollowsADeadLetter(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
		cfg.Collectors[0].MaxFileBytes = 3
		n := mustOpen(t, cfg)
		mustDrop(t, dir, "large.json", "hello")
		s := mustTrace(t, n, "large.json", "taken", "set-aside").Steps[1]
		if !s.Now || !strings.Contains(s.Reason, "3") || !strings.Contains(s.Remedy, s.ID) || s.Queue != outbox.QueueName("c", "c1") {
			t.Errorf("%+v", s)
		}
		one := httpapi.DeadFilter{IDs: []string{s.ID}}
		if _, err := clientOf(t, n).RetryDeadAll(t.Context(), one); err != nil {
			t.Fatal(err)
		}
		again := mustTrace(t, n, "large.json", "taken", "set-aside", "retried", "taken", "set-aside").Steps[4]
		one.IDs = []string{again.ID}
		if _, err := clientOf(t, n).RemoveDeadAll(t.Context(), one); err != nil {
			t.Fatal(err)
		}
		mustTrace(t, n, "large.json", "taken", "set-aside", "retried", "taken", "set-aside", "removed")
	})
}

// A file with several recipients has one claim step, also after a restart.
func TestTraceListsEachRecipient(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
		nodetest.MustWrite(t, filepath.Join(dir, "static.yaml"), fmt.Sprintf(`clusters: { c: [ { id: c1, address: 127.0.0.1, port: %d }, { id: c2, address: 127.0.0.1, port: %d } ] }`,
			nodetest.FreePort(t), nodetest.FreePort(t)))
		cfg = mustLoadFile(t, cfg.File)
		for range 2 {
			n, err := environmentOf(t).Open(t.Context(), cfg, "test", nil)
			if err != nil {
				t.Fatal(err)
			}
			if !trace.FileExists(disk.Open, cfg.Collectors[0].Spool, "a.json") {
				mustDrop(t, dir, "a.json", "hello")
			}
			found := mustTrace(t, n, "a.json", "taken", "received", "delivered", "waiting", "unread")
			if s := found.Steps[3]; s.Queue != "c@c2" || s.ID != found.Steps[2].ID {
				t.Errorf("%+v", found.Steps)
			}
			if err := n.Close(); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestTraceInAStaticNetworkNamesNoUninvolvedNode(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
		nodetest.MustWrite(t, filepath.Join(dir, "static.yaml"), fmt.Sprintf(
			`clusters: { c: [ { id: c1, address: 127.0.0.1, port: %d }, { id: c2, address: 127.0.0.1, port: %d } ], other: [ { id: z1, address: 127.0.0.1, port: %d } ] }`,
			nodetest.FreePort(t), nodetest.FreePort(t), nodetest.FreePort(t)))
		n := mustOpen(t, mustLoadFile(t, cfg.File))
		mustDrop(t, dir, "a.json", "hello")
		mustTrace(t, n, "a.json", "taken", "received", "delivered", "waiting", "unread")
		found := traceOf(t, n, "a.json")
		for _, s := range found.Steps {
			if s.Peer != "" && s.Peer != n.cfg.Name {
				t.Errorf("step %s names %q", s.Step, s.Peer)
			}
		}
		if len(found.Nodes) != 2 || found.Nodes[0].Name != "node of c2" && found.Nodes[1].Name != "node of c2" {
			t.Errorf("want this node and the node of c2, got %+v", found.Nodes)
		}
	})
}
