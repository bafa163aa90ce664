package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/edit"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// CopiedDir resolves a directory of this machine that the node will only read. It must exist.
func CopiedDir(dir string) (string, error) {
	dir, err := ExpandDir(dir)
	if err == nil {
		dir, err = ResolveDir(dir)
	}
	if err == nil && !exists(dir) {
		err = fmt.Errorf("%s does not exist; mount it, or correct the path", dir)
	}
	return dir, err
}

// copyEntry returns the settings of a new copied directory. The options follow the first two settings.
func copyEntry(s Spool, subdirectories bool) []edit.Setting {
	entry := outboxEntry(s, "", subdirectories)
	entry[0].Name = "copy"
	return entry
}

// addCopy adds a copied directory, or changes it. It changes no permissions there.
func (c *Change) addCopy(s Spool, a Addition) (err error) {
	listed := c.Next.ListedUploaders()
	index := slices.IndexFunc(listed, func(u config.Uploader) bool { return u.Copy != "" && isPath(u.Copy, s.Path) })
	old := config.Uploader{Copy: s.Path, Subdirectories: c.Next.Managed.Subdirectories || c.Token().Subdirectories}
	if index >= 0 {
		old = listed[index]
	}
	if others := old.Nexthop.Clusters(); len(others) > 0 && !slices.Contains(others, fsm.ClusterName(s.Cluster)) {
		return fmt.Errorf("%s is copied to the cluster %s; to copy its new files to %s instead, first run 'bucket-relay close' for it", old.Copy, others[0], s.Cluster)
	}
	o := Opened{Spool: Spool{s.Cluster, old.Copy}, IsNew: index < 0, IsCopied: true, HadSubdirectories: old.Subdirectories}
	o.Subdirectories = *cmp.Or(a.Subdirectories, &old.Subdirectories)
	c.Outboxes = append(c.Outboxes, o)
	if o.IsNew {
		entry := withOptions(copyEntry(s, o.Subdirectories), config.OutboxSchema(), a.options)
		err = errors.Join(c.keepManagedOutbox(s.Cluster), c.draft.Append(uploaders, entry...))
		c.recordEntry(s.Path, entry[2:])
	} else if o.Subdirectories != o.HadSubdirectories {
		err = c.set(config.OutboxSchema(), index, old.Copy, []edit.Setting{setting("subdirectories", strconv.FormatBool(o.Subdirectories))}, a.options)
	} else {
		err = c.setOptions(config.OutboxSchema(), index, old.Copy, a.options)
	}
	if err != nil {
		return err
	}
	return c.validate()
}

// ExistingFiles selects the present files of a copied directory by its options.
func (p Plan) ExistingFiles(s Spool) copydir.Existing {
	pattern := func(option string) (compiled *regexp.Regexp) {
		if text := p.Local.Copy.of(s)[option]; text != "" {
			compiled, _ = regexp.Compile(text) // Apply reports the error
		}
		return compiled
	}
	return copydir.Existing{
		Dir: s.Path, Subdirectories: p.Local.Copy.Subdirectories(s, p.Subdirectories),
		Ignore: pattern("ignore"), Filter: pattern("filter"), Final: pattern("final_names"),
	}
}

// ExistingFiles selects the present files of a copied directory by its new settings.
func (c *Change) ExistingFiles(o Opened) copydir.Existing {
	for _, u := range c.Next.Uploaders {
		if u.Copy == o.Path {
			return existingOf(u)
		}
	}
	return copydir.Existing{Dir: o.Path, Subdirectories: o.Subdirectories}
}

func existingOf(u config.Uploader) copydir.Existing {
	return copydir.Existing{Dir: u.Copy, Subdirectories: u.Subdirectories, Ignore: u.Ignore, Filter: u.Filter, Final: u.FinalNames}
}

// HasRecord reports whether the node has copied or skipped the files of a directory before.
func (c *Change) HasRecord(copied string) bool {
	return slices.ContainsFunc(c.Next.Uploaders, func(u config.Uploader) bool { return u.Copy == copied && exists(c.recordOf(u)) })
}

// recordOf returns the path of the record of a copied directory, as the node will see it.
func (c *Change) recordOf(u config.Uploader) string {
	if u.HasDefaultSpool && c.firstDataDir != nil {
		u.Spool = filepath.Join(c.firstDataDir(Result{Config: c.Next}), config.CopiesDir, filepath.Base(u.Spool))
	}
	return filepath.Join(u.Spool, copydir.LogPath)
}

// skipExisting records the present files of the copied directories that have no record, before the node learns of them.
func (c *Change) skipExisting(ctx context.Context, in *installer) error {
	for _, u := range c.Next.Uploaders {
		record := c.recordOf(u)
		if !slices.Contains(c.Skipped, u.Copy) || exists(record) {
			continue
		}
		state := filepath.Dir(record)
		for _, dir := range []string{"../../..", "../..", "..", "."} { // from the data directory down
			if err := in.makeDataDir(filepath.Join(state, dir)); err != nil {
				return err
			}
		}
		err := safepath.ReplaceFileWith(record, nil, func(f *os.File) error {
			if in.owner != nil {
				if err := f.Chown(in.owner.IDs()); err != nil {
					return err
				}
			}
			return copydir.SkipExisting(ctx, existingOf(u), f)
		})
		if err != nil {
			return fmt.Errorf("record the existing files of %s: %w", u.Copy, err)
		}
		in.undo = append(in.undo, func() error { return safepath.Remove(record) })
	}
	return nil
}
