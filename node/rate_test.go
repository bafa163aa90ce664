package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func TestRateLimitSlowsDeliveryAndIsReported(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
	cfg.Uploaders[0].Rate = 2e6
	n := mustOpen(t, cfg)
	began := time.Now()
	content := strings.Repeat("0123456789", 200_000)
	nodetest.MustWrite(t, filepath.Join(dir, "new"), content)
	if err := os.Rename(filepath.Join(dir, "new"), filepath.Join(dir, "out", "a")); err != nil {
		t.Fatal(err)
	}
	nodetest.Eventually(t, "the rate limit is reported", func() (bool, string) {
		s := n.Spools().Spools[0]
		return s.Outbox.HeldByRate && strings.HasPrefix(strings.Join(s.Notes, "\n"), "limited by rate: 2 MB/s"), strings.Join(s.Notes, "\n")
	})
	awaitFile(t, n, filepath.Join(dir, "in", "a"), content)
	if took := time.Since(began); took < 800*time.Millisecond {
		t.Errorf("2 MB at 2 MB/s took %s", took)
	}
}
