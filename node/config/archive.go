package config

import (
	"errors"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// checkArchives rejects an archive on a network or FUSE file system that is unsuitable according to
// outbox.CheckArchive. That test creates and removes a hidden file in the archive.
func (c Config) checkArchives(ps *Problems) {
	for _, u := range c.Directories() {
		if u.Role != roleArchive || u.hung {
			continue
		}
		if err, ok := errors.AsType[*spool.RemedyError](outbox.CheckArchive(u.Path)); ok {
			ps.Add(u.At, err.Remedy, "%v", err.Err)
			ps.markFaults(len(*ps)-1, u.Path)
		}
	}
}
