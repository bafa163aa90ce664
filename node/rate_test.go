package node

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func TestRateLimitSlowsDeliveryAndIsReported(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
		cfg.Uploaders[0].Rate = 2e6
		n := mustOpen(t, cfg)
		began := time.Now()
		content := strings.Repeat("0123456789", 200_000)
		mustDrop(t, dir, "0", content)
		nodetest.Eventually(t, "the rate limit is reported", func() (bool, string) {
			s := n.Spools().Spools[0]
			return s.Outbox.HeldByRate && strings.HasPrefix(strings.Join(s.Notes, "\n"), "limited by rate: 2 MB/s"), strings.Join(s.Notes, "\n")
		})
		awaitFile(t, n, filepath.Join(dir, "in", "0"), content)
		// The first tenth is a burst. The outbox and the test each add the interval of a poll.
		if took := time.Since(began); took < 900*time.Millisecond || took > time.Second {
			t.Errorf("2 MB at 2 MB/s took %s", took)
		}
	})
}
