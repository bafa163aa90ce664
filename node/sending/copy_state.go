package sending

import (
	"errors"
	"log/slog"
	"os"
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
	mayBeNewSite := c.HasDefaultSpool && c.SendExisting && o.node.IsFirstStart
	if previous == "" && mayBeNewSite {
		if err := copydir.ProposeFirstStart(dir); err != nil {
			return err
		}
	}
	return copydir.RequireLog(dir)
}

// droppedCopies has the outboxes of the copied directories that have left the configuration; see [copydir.NewPath].
type droppedCopies struct{ replaced, earlier []string }

// followCopies remembers the copied directories that the configuration lacks, because a new entry may be one of them
// with an edited path. before has the paths of the outboxes that were configured until now, and may have others.
func (o *Outboxes) followCopies(before []string, next []config.Uploader) {
	defaultSpools := filepath.Join(o.node.DataDir, config.CopiesDir)
	isDropped := func(path string) bool {
		var copied string
		if d := o.dirs.currentAt(path); d != nil {
			copied = d.record.Copy
		}
		isKept := slices.ContainsFunc(next, func(c config.Uploader) bool {
			return c.Spool == path || c.DefaultSpool == path || (copied != "" && c.Copy == copied)
		})
		return !isKept && (copied != "" || filepath.Dir(path) == defaultSpools)
	}
	var dropped droppedCopies
	for _, path := range before {
		if isDropped(path) {
			dropped.replaced = append(dropped.replaced, path)
		}
	}
	entries, _ := os.ReadDir(defaultSpools) // it may not exist, and opening an outbox reports any other error
	for _, entry := range entries {
		if path := filepath.Join(defaultSpools, entry.Name()); isDropped(path) {
			dropped.earlier = append(dropped.earlier, path)
		}
	}
	o.opener.droppedCopies.Store(&dropped)
}

func spoolsOf(outboxes []config.Uploader) (paths []string) {
	for _, c := range outboxes {
		paths = append(paths, c.Spool)
	}
	return paths
}
