//go:build unix

package each

import (
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Hurry removes the backoffs from a configuration. open may be nil.
func Hurry(cfg *Config, open func(string) (disk.Dir, error)) {
	cfg.seams.backoff = func(int) time.Duration { return 0 }
	cfg.seams.firstPause, cfg.seams.exitTimeout, cfg.seams.open = time.Millisecond, 50*time.Millisecond, open
}
