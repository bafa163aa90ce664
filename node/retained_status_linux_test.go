package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// openRetainingRelay opens a node that relays to its own collector with `acknowledge: processed`.
func openRetainingRelay(t *testing.T, dir string) *Node {
	t.Helper()
	relayConfig(t, dir, "[ { match: '', cluster: c } ]")
	return mustOpen(t, mustLoadFile(t, mustEditConfig(t, dir, "id: c1,", "id: c1, acknowledge: processed,")))
}

func mustEditConfig(t *testing.T, dir, old, replacement string) (file string) {
	t.Helper()
	file = filepath.Join(dir, "relay.yaml")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	nodetest.MustWrite(t, file, strings.Replace(string(text), old, replacement, 1))
	return file
}

func awaitSpools(t *testing.T, n *Node, what string, ok func(out, in httpapi.Spool) bool) {
	t.Helper()
	nodetest.Eventually(t, what, func() (bool, string) {
		all := n.Spools().Spools
		return len(all) == 2 && len(all[0].Targets) == 1 && all[1].Inbox != nil && ok(all[0], all[1]), fmt.Sprintf("%+v", all)
	})
}

func TestSpoolsShowRetainedAndUnprotectedFiles(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		n := openRetainingRelay(t, dir)
		mustDrop(t, dir, "a", "12345")
		awaitSpools(t, n, "a retained file that is no backlog", func(out, in httpapi.Spool) bool {
			target := out.Targets[0]
			return out.Retained.Files == 1 && out.Retained.Bytes == 5 && out.Queued+out.InFlight == 0 && out.OldestS == 0 && out.Status == httpapi.StatusOK &&
				target.Retained.Files == 1 && strings.Contains(target.Unprotected, "one machine") && in.Inbox.Acknowledge == "processed"
		})
		if q := n.reporter.Queues().Queues[0]; q.Retained.Files != 1 || q.Files != 0 || *q.LateS != 0 {
			t.Errorf("the queue: %+v", q)
		}

		if err := os.Remove(filepath.Join(dir, "in", "a")); err != nil {
			t.Fatal(err)
		}
		awaitSpools(t, n, "a processed file", func(out, _ httpapi.Spool) bool {
			return out.Retained == httpapi.Retained{} && out.Targets[0].Processed == 1
		})

		// The next file of the outbox carries the watermark of the first. The collector must have seen the query.
		mustDrop(t, dir, "b", "b")
		awaitFile(t, n, filepath.Join(dir, "in", "b"), "b")
		if status, body := putWithKey(t, simnet.Client(t), "http://"+n.Spools().Spools[1].Inbox.Address+"/c", "", "key", "c"); status >= 300 {
			t.Fatal(status, body)
		}
		awaitSpools(t, n, "one unprotected file", func(_, in httpapi.Spool) bool { return in.Inbox.Published == 3 && in.Inbox.Unprotected.Files == 1 })
	})
}
