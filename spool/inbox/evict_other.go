//go:build !linux

package inbox

import "github.com/bucket-relay/bucket-relay/spool/disk"

// evict does nothing. It works around Linux, which marks pages as clean after a failed write.
func evict(disk.Dir, string) error { return nil }
