//go:build unix

package each

import (
	"errors"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// HasRecords reports whether the log in the directory sent/ has a record.
func HasRecords(sent string) bool {
	var l sentLog
	dir, err := disk.Open(sent)
	if err == nil {
		err = errors.Join(l.open(dir), l.close())
	}
	return err != nil || len(l.records) > 0
}

// Hurry removes the backoffs from a configuration. open may be nil.
func Hurry(cfg *Config, open func(string) (disk.Dir, error)) {
	cfg.seams.backoff = func(int) time.Duration { return 0 }
	cfg.seams.second, cfg.seams.exitTimeout, cfg.seams.open = time.Millisecond, 50*time.Millisecond, open
}

// SetBackoff gives every backoff the same length.
func SetBackoff(cfg *Config, d time.Duration) {
	cfg.seams.backoff = func(int) time.Duration { return d }
}

// SetSecond sets the unit of all pauses, including the wait after a rejected login.
func SetSecond(cfg *Config, d time.Duration) { cfg.seams.second = d }
