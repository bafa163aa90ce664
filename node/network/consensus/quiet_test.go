package consensus

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A voter without a majority starts an election twice a second indefinitely, which must not fill
// the log.
func TestVoterWithoutMajorityLogsLittle(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		var log bytes.Buffer // n1's loops write to it one at a time on the fake clock
		memory := c.change
		c.change = func(cfg *Config) {
			memory(cfg)
			if cfg.NodeID == "n1" {
				cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
			}
		}
		for _, id := range []string{"n1", "n2", "n3"} {
			c.start(id, 3)
		}
		c.awaitShape(time.Minute, "n1 n2 n3")
		synctest.Wait()
		log.Reset()
		c.kill("n2")
		c.kill("n3")
		synctest.Sleep(10 * time.Minute)
		if n := strings.Count(log.String(), "\n"); n > 3 {
			t.Errorf("%d lines in ten minutes:\n%.3000s", n, log.String())
		}
	})
}
