package sending

import (
	"errors"
	"log/slog"
	"path/filepath"
	"slices"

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
	if err := o.guardRecord(c, id, dir); err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	return copydir.OpenTallies(dir, id, log), nil
}

// guardRecord keeps a copied directory from starting without a record that it may have had. dir is its outbox.
func (o *opener) guardRecord(c config.Uploader, id spool.SpoolID, dir disk.Dir) error {
	previous := o.node.Mounts.LastID(c.Spool)
	isReplaced := previous != "" && previous != id.String()
	if !c.NeedsRecord && !isReplaced {
		return nil
	}
	dropped := *o.droppedCopies.Load()
	mayHaveNewPath := c.HasDefaultSpool && len(dropped) > 0
	mayBeNewSite := c.HasDefaultSpool && c.SendExisting && o.node.IsFirstStart
	if previous == "" && (mayHaveNewPath || mayBeNewSite) {
		if err := copydir.ProposeFirstStart(dir, dropped); err != nil {
			return err
		}
	}
	return copydir.RequireLog(dir)
}

// followCopies remembers the copied directories that a new configuration has dropped, because a new entry may be one
// of them with an edited path. before has the paths of the outboxes that were open until now, and may have others.
func (o *opener) followCopies(before []string, next []config.Uploader) {
	var dropped []string
	for _, path := range before {
		isDefault := filepath.Dir(path) == filepath.Join(o.node.DataDir, config.CopiesDir)
		isKept := slices.ContainsFunc(next, func(c config.Uploader) bool { return c.DefaultSpool == path })
		if isDefault && !isKept {
			dropped = append(dropped, path)
		}
	}
	o.droppedCopies.Store(&dropped)
}

func spoolsOf(outboxes []config.Uploader) (paths []string) {
	for _, c := range outboxes {
		paths = append(paths, c.Spool)
	}
	return paths
}
