package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/edit"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
)

// setStaging gives a copied directory another outbox. The node moves the record and the copies when it opens that outbox.
func (c *Change) setStaging(index int, old config.Uploader, dir string) error {
	last := c.lastStaging(old.Copy)
	if last != "" && index == lastEntry && dir == "" {
		return c.reopenStaging(old.Copy, last)
	}
	if c.wasOpenToService(last) && last != dir { // the node has yet to move it
		c.formerStaging = append(c.formerStaging, last)
	}
	if dir == "" || (old.Spool != "" && isPath(old.Spool, dir)) {
		return nil
	}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	isReopened := index == lastEntry && exists(filepath.Join(dir, copydir.LogPath))
	hasContent := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" })
	if hasContent && !isReopened { // an outbox sends and removes the files in it
		return fmt.Errorf("%s is not empty; give --staging a new directory, such as %s", dir, filepath.Join(dir, "staging"))
	}
	c.use(sharing{dir: dir, files: true}, true)
	if old.ListedSpool() != "" {
		c.formerStaging = append(c.formerStaging, old.Spool)
	}
	return c.set(config.OutboxSchema(), index, old.Copy, []edit.Setting{setting("spool", scalar(dir))}, nil)
}

// lastStaging returns the outbox that the node has last used for a copied directory, or "" for the default outbox.
// The node's user can forge the result.
func (c *Change) lastStaging(copied string) (last string) {
	type record struct {
		Copy string `json:"copy"`
	}
	records, err := datadir.OpenIndex[record](filepath.Join(c.Next.DataDir, datadir.OutboxesFile), "outboxes")
	if err != nil {
		return "" // the node does not start with a damaged file
	}
	for dir, r := range records.All() {
		if r.Copy == copied && (last == "" || hasCopyState(dir)) {
			last = dir
		}
	}
	if last == c.Next.DefaultSpoolOf(copied) {
		return ""
	}
	return last
}

func hasCopyState(outbox string) bool {
	return exists(filepath.Join(outbox, filepath.Dir(copydir.LogPath)))
}

// wasOpenToService reports whether the drop-in lists a directory as closed.
func (c *Change) wasOpenToService(dir string) bool {
	return c.Unit != nil && slices.Contains(slices.Concat(c.Unit.Closed, c.Unit.Former), dir)
}

// reopenStaging gives the new entry of a copied directory the outbox that has its record.
func (c *Change) reopenStaging(copied, dir string) error {
	switch {
	case !hasCopyState(dir):
		return fmt.Errorf("the record of %s is in the staging area %q, which is missing; mount it, or stop the node and delete that entry from %s",
			copied, dir, filepath.Join(c.Next.DataDir, datadir.OutboxesFile))
	case c.wasOpenToService(dir):
		c.use(sharing{dir: dir, files: true}, true)
	case c.Unit != nil:
		return fmt.Errorf("the node has kept the record of %s in %q; if that was its staging area, name it with --staging", copied, dir)
	}
	return c.set(config.OutboxSchema(), lastEntry, copied, []edit.Setting{setting("spool", scalar(dir))}, nil)
}

// hasRecord reports whether a copied directory has a record, which the node may have yet to move.
func (c *Change) hasRecord(u config.Uploader) bool {
	if last := c.lastStaging(u.Copy); !c.isPlanned && last != "" && last != u.Spool {
		return true // even if its disk is not mounted
	}
	var former []string
	if !u.HasDefaultSpool {
		former = append(former, u.DefaultSpool)
	}
	for _, old := range c.Config.Uploaders {
		if !c.isPlanned && old.Copy == u.Copy {
			former = append(former, old.Spool)
		}
	}
	return exists(c.recordOf(u)) || slices.ContainsFunc(former, func(dir string) bool { return exists(filepath.Join(dir, copydir.LogPath)) })
}
