//go:build !linux

package inbox

import "github.com/bucket-relay/bucket-relay/spool/disk"

// evict does nothing on this system. It is needed only on Linux, which keeps pages in its cache as
// if they were clean after it has failed to write them.
func evict(disk.Dir, string) error { return nil }
