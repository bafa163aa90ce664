package config

import (
	"errors"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// checkArchives rejects archives on network or FUSE file systems that cannot hold them.
func (c Config) checkArchives(ps *Problems) {
	for _, u := range c.directories() {
		if u.role != roleArchive {
			continue
		}
		if err, ok := errors.AsType[*spool.RemedyError](outbox.CheckArchive(u.path)); ok {
			ps.add(u.at, err.Remedy, "%v", err.Err)
		}
	}
}
