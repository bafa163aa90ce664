package node

import (
	"os"
	"path/filepath"
	"strconv"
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
		awaitFile(t, n, filepath.Join(dir, "in", "0"), content)
		if took := time.Since(began); took < 800*time.Millisecond {
			t.Errorf("2 MB at 2 MB/s took %s", took)
		}
		// The limit is reported only while it delays a file. A busy machine can miss that second, so files keep coming.
		last := 0
		nodetest.Eventually(t, "the rate limit is reported", func() (bool, string) {
			if _, err := os.Stat(filepath.Join(dir, "in", strconv.Itoa(last))); err == nil {
				last++
				mustDrop(t, dir, strconv.Itoa(last), content)
			}
			s := n.Spools().Spools[0]
			return s.Outbox.HeldByRate && strings.HasPrefix(strings.Join(s.Notes, "\n"), "limited by rate: 2 MB/s"), strings.Join(s.Notes, "\n")
		})
	})
}
