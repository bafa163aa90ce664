package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// outboxSetter returns a function that reloads the hub with one outbox for the cluster sales, or with none for "".
func outboxSetter(t *testing.T, n *Node, dir string) func(settings string) {
	file := filepath.Join(dir, "relay.yaml")
	base, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return func(settings string) {
		t.Helper()
		if settings != "" {
			settings = "uploaders: [ { " + settings + ", nexthop: [ { match: '', cluster: sales } ] } ]\n"
		}
		nodetest.MustWrite(t, file, string(base)+settings)
		if _, err := n.ReloadFile(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDirectoryWithAnotherUseIsNoClosedOutbox(t *testing.T) {
	t.Parallel()
	for source, settings := range map[string]string{"out": "copy: out", "next": "spool: next, after: { archive: out }"} {
		t.Run(source, func(t *testing.T) {
			simnet.Test(t, func(t *testing.T) {
				h := mustOpenRightsHub(t)
				if err := os.MkdirAll(filepath.Join(h.dir, source), 0o750); err != nil {
					t.Fatal(err)
				}
				setOutbox := outboxSetter(t, h.Node, h.dir)
				setOutbox("spool: out")
				setOutbox("")
				setOutbox(settings)
				nodetest.MustWrite(t, filepath.Join(h.dir, source, "kept"), "1")
				awaitFile(t, h.Node, filepath.Join(h.dir, "in", "kept"), "1")
				time.Sleep(2 * checkInterval)
				awaitClosedFiles(t, h.Node, 0)
				setOutbox("")
				awaitClosedFiles(t, h.Node, 0)
			})
		})
	}
}

func TestQueuedFilesStayReportedWhenTheirOutboxIsCopied(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		h := mustOpenRightsHub(t)
		setOutbox := outboxSetter(t, h.Node, h.dir)
		setOutbox("spool: out, name: paused")
		if _, err := h.admin.Pause(t.Context(), httpapi.PauseChange{Kind: httpapi.PauseOutbox, Name: "paused"}); err != nil {
			t.Fatal(err)
		}
		mustDrop(t, h.dir, "queued", "1")
		nodetest.Eventually(t, "the claim", func() (bool, string) { return h.outboxes.Statuses()[0].Stats.Claimed == 1, fmt.Sprint(h.Spools()) })

		setOutbox("copy: out")
		mustDrop(t, h.dir, "kept", "2")
		awaitFile(t, h.Node, filepath.Join(h.dir, "in", "kept"), "2")
		time.Sleep(2 * checkInterval)
		awaitClosedFiles(t, h.Node, 1)
		if remedy := h.outboxes.Statuses()[1].Issues[0].Remedy; !strings.Contains(remedy, "into a new directory") {
			t.Errorf("got the remedy %q", remedy)
		}

		if err := errors.Join(os.Mkdir(h.dir+"/rest", 0o750), os.Rename(h.dir+"/out/.relay", h.dir+"/rest/.relay")); err != nil {
			t.Fatal(err)
		}
		setOutbox("spool: rest")
		awaitFile(t, h.Node, filepath.Join(h.dir, "in", "queued"), "1")
		awaitClosedFiles(t, h.Node, 0)
	})
}
