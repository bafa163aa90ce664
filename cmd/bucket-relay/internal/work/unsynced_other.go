//go:build !linux

package work

import "github.com/bucket-relay/bucket-relay/spool/disk"

// deferSyncs returns nil, because only Linux shows whether the machine has restarted.
func (*dir) deferSyncs(func(string)) (*disk.Deferral, error) { return nil, nil }
