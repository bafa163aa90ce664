package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func TestNodeRetainsFilesForItsOwnCollectorAndSaysSo(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, `'"c"'`)
		cfg.Collectors[0].Acknowledge = config.AcknowledgeProcessed
		n := mustOpen(t, cfg)
		awaitRetained := func(files int) {
			t.Helper()
			nodetest.Eventually(t, "the retained files", func() (bool, string) {
				r := n.outboxes.Statuses()[0].Queues[0]
				return r.Retained.Files == files && strings.Contains(r.Holders.Unprotected.String(), "runs on this node"), fmt.Sprintf("%+v", r)
			})
		}
		mustDrop(t, dir, "a", "content")
		awaitRetained(1)
		if err := os.Remove(filepath.Join(dir, "in", "a")); err != nil {
			t.Fatal(err)
		}
		awaitRetained(0)
	})
}
