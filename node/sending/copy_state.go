package sending

import (
	"errors"
	"log/slog"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// openCopyState prepares the outbox of a copied directory for its first delivery. It must run before recordMounts, which
// forgets the previous outbox at that path.
func (o *opener) openCopyState(c config.Uploader, id spool.SpoolID, monitor *disk.Monitor, log *slog.Logger) (*copydir.Tallies, error) {
	dir, err := monitor.Wrap(o.openerFor(c))(c.Spool)
	if err != nil {
		return nil, err
	}
	previous := o.node.Mounts.LastID(c.Spool)
	isReplaced := previous != "" && previous != id.String()
	if c.NeedsRecord || isReplaced {
		if err := copydir.RequireLog(dir); err != nil {
			return nil, errors.Join(err, dir.Close())
		}
	}
	return copydir.OpenTallies(dir, id, log), nil
}
