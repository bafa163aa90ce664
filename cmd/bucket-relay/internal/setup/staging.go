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
	"github.com/bucket-relay/bucket-relay/spool/copydir"
)

// setStaging gives a copied directory another outbox. The node moves the record and the copies when it opens that outbox.
func (c *Change) setStaging(index int, old config.Uploader, dir string) error {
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

// hasRecord reports whether a copied directory has a record, which the node may have yet to move.
func (c *Change) hasRecord(u config.Uploader) bool {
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
