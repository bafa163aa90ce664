package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/edit"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// CopiedDir resolves a directory of this machine that the node will only read. It must exist.
func CopiedDir(dir string) (string, error) {
	dir, err := expandAndResolve(dir)
	if err != nil {
		return dir, err
	}
	if !exists(dir) {
		return dir, fmt.Errorf("%s does not exist; mount it, or correct the path", dir)
	}
	return dir, nil
}

// copyEntry returns the settings of a new copied directory. The options follow the first two settings.
func copyEntry(s Spool, subdirectories bool) []edit.Setting {
	entry := outboxEntry(s, "", subdirectories)
	entry[0].Name = "copy"
	return entry
}

// needsRecord is the last setting of a new copied directory. The record lists the files that the node has sent or
// skipped. With this setting, a node that lacks the record waits for the operator instead of sending all files again.
// [Change.Apply] writes the first record.
func needsRecord() edit.Setting { return setting("needs_record", "true") }

// sendExisting is the setting for the operator's answer that a new site sends the files that are already there. The
// answer is kept in the configuration, because the data directory may be replaced before the first start.
func sendExisting() edit.Setting { return setting("send_existing", "true") }

// copyEntry returns all settings of a planned copied directory.
func (p Plan) copyEntry(s Spool) []edit.Setting {
	entry := withOptions(copyEntry(s, p.getsSubdirectories(p.Local.Copy, s)), config.OutboxSchema(), p.Local.Copy.of(s))
	if !p.KnowsDataDir() { // the node would not find the record
		return entry
	}
	if !p.IsMember() && !slices.Contains(p.Skipped, s.Path) {
		entry = append(entry, sendExisting())
	}
	return append(entry, needsRecord())
}

// withoutSendExisting removes sendExisting from the text of a configuration. The setting records an answer, so
// [Plan.hasWritten] must recognize the file of a repeated command with and without it.
func withoutSendExisting(text string) string {
	return strings.ReplaceAll(text, "    "+sendExisting().String()+"\n", "")
}

// addCopy adds a copied directory, or changes it. It changes no permissions there.
func (c *Change) addCopy(s Spool, a Addition) (err error) {
	listed := c.Next.ListedUploaders()
	index := slices.IndexFunc(listed, func(u config.Uploader) bool { return u.Copy != "" && isPath(u.Copy, s.Path) })
	old := config.Uploader{Copy: s.Path, Subdirectories: true}
	if index >= 0 {
		old = listed[index]
	}
	if others := old.Nexthop.Clusters(); len(others) > 0 && !slices.Contains(others, fsm.ClusterName(s.Cluster)) {
		return fmt.Errorf("%s is copied to the cluster %s; to copy its new files to %s instead, first run 'bucket-relay close' for it", old.Copy, others[0], s.Cluster)
	}
	o := Opened{Spool: Spool{s.Cluster, old.Copy}, IsNew: index < 0, IsCopied: true, HadSubdirectories: old.Subdirectories}
	o.Subdirectories = *cmp.Or(a.Subdirectories, &old.Subdirectories)
	o.GainsTree = !old.Tree && a.options[config.OptionTree] == "true"
	c.Outboxes = append(c.Outboxes, o)
	if o.IsNew {
		if err := c.convertOutbox(s); err != nil {
			return err
		}
		entry := withOptions(copyEntry(s, o.Subdirectories), config.OutboxSchema(), a.options)
		err = errors.Join(c.keepManagedOutbox(s.Cluster), c.draft.Append(uploaders, append(entry, needsRecord())...))
		c.recordEntry(s.Path, entry[2:]) // the options, without copy and nexthop
	} else if o.Subdirectories != o.HadSubdirectories {
		err = c.set(config.OutboxSchema(), index, old.Copy,
			[]edit.Setting{setting("subdirectories", strconv.FormatBool(o.Subdirectories))}, a.options)
	} else {
		err = c.setOptions(config.OutboxSchema(), index, old.Copy, a.options)
	}
	if err != nil {
		return err
	}
	if err := c.setStaging(index, old, a.Staging); err != nil {
		return err
	}
	return c.validate()
}

// ExistingFiles selects the present files of a copied directory by its options.
func (p Plan) ExistingFiles(s Spool) copydir.Existing {
	u := p.Local.Copy.Uploader(s, p.getsSubdirectories(p.Local.Copy, s))
	u.Copy = s.Path
	return ExistingOf(config.Config{File: p.ConfigFile, DataDir: p.DataDir}, u)
}

// ExistingFiles selects the present files of a copied directory by its new settings.
func (c *Change) ExistingFiles(o Opened) copydir.Existing {
	for _, u := range c.Next.Uploaders {
		if u.Copy == o.Path {
			return ExistingOf(c.Next, u)
		}
	}
	return copydir.Existing{Dir: o.Path, Selection: config.Uploader{Copy: o.Path, Subdirectories: o.Subdirectories}.Selection()}
}

// ExistingOf selects the present files of a copied directory by its entry in a configuration.
func ExistingOf(c config.Config, u config.Uploader) copydir.Existing {
	return copydir.Existing{Dir: u.Copy, Selection: u.Selection(), Own: disk.NewOwn(c.OwnPaths())}
}

// HasRecord reports whether the node has copied or skipped the files of a directory before.
func (c *Change) HasRecord(copied string) bool {
	return slices.ContainsFunc(c.Next.Uploaders, func(u config.Uploader) bool { return u.Copy == copied && c.hasRecord(u) })
}

// recordOf returns the path of the record of a copied directory, as the node will see it.
func (c *Change) recordOf(u config.Uploader) string {
	if u.HasDefaultSpool && c.firstDataDir != nil {
		u.Spool = filepath.Join(c.firstDataDir(Result{Config: c.Next}), config.CopiesDir, filepath.Base(u.Spool))
	}
	return filepath.Join(u.Spool, copydir.LogPath)
}

// writeRecords stores the operator's answers about existing files, before the node learns of the copied directories.
func (c *Change) writeRecords(ctx context.Context, in *installer) error {
	for _, u := range c.Next.Uploaders {
		write := copydir.SendExisting
		switch {
		case u.Copy == "" || c.hasRecord(u):
			continue
		case slices.Contains(c.Skipped, u.Copy):
			write = func(w io.Writer) error { return copydir.SkipExisting(ctx, ExistingOf(c.Next, u), w) }
		case !u.NeedsRecord || !c.setsUp(u):
			continue
		}
		if err := in.writeCopyState(c.recordOf(u), write); err != nil {
			return fmt.Errorf("record the existing files of %s: %w", u.Copy, err)
		}
	}
	return nil
}

// setsUp reports whether the operator was asked about the files of a copied directory. A repeated run asks nothing, so it
// must not replace a lost record.
func (c *Change) setsUp(u config.Uploader) bool {
	if c.isPlanned {
		return slices.ContainsFunc(c.files, func(f file) bool { return f.path == c.file })
	}
	return slices.ContainsFunc(c.Outboxes, func(o Opened) bool { return o.Path == u.Copy && o.GainsFiles() })
}

// HoldUnrecordedCopies makes each copied directory without a record wait for the operator, and returns these directories.
// It is for a node that has run before, whose entries may lack needs_record.
func (n Installed) HoldUnrecordedCopies() (held []string, _ error) {
	in := installer{owner: n.Owner}
	for _, u := range n.Config.Uploaders {
		if !u.HasDefaultSpool || exists(filepath.Join(u.Spool, copydir.LogPath)) {
			continue
		}
		if err := in.writeCopyState(filepath.Join(u.Spool, copydir.NeedsLogPath), func(io.Writer) error { return nil }); err != nil {
			return held, err
		}
		held = append(held, u.Copy)
	}
	return held, nil
}

// ErrHasRecord is returned by [Installed.LostRecord], with the entry, when a directory needs no answer.
var ErrHasRecord = errors.New("has its record")

// LostRecord returns the entry of a copied directory, or an error unless the directory waits for its record.
func (n Installed) LostRecord(dir string) (u config.Uploader, err error) {
	dir, err = filepath.Abs(dir)
	if err != nil {
		return u, err
	}
	i := slices.IndexFunc(n.Config.Uploaders, func(u config.Uploader) bool {
		return u.Copy != "" && config.Resolve(u.Copy) == config.Resolve(dir)
	})
	if i < 0 {
		return u, fmt.Errorf("%s is not a copied directory in %s", dir, n.Config.File)
	}
	u = n.Config.Uploaders[i]
	switch _, err := safepath.Stat(filepath.Join(u.Spool, copydir.LogPath)); {
	case err == nil:
		return u, fmt.Errorf("%s %w in %s; %s", dir, ErrHasRecord, u.Spool, otherDataDirHint)
	case !errors.Is(err, fs.ErrNotExist):
		return u, err
	case !exists(filepath.Join(u.Spool, copydir.NeedsLogPath)):
		return u, fmt.Errorf("no node waits for the record of %s in %s; start the node first; %s", dir, u.Spool, otherDataDirHint)
	}
	return u, nil
}

const otherDataDirHint = "if the node uses another data directory, set BUCKET_RELAY_DATA_DIR"

// ReplaceRecord stores a new record for a result of [Installed.LostRecord]. The node may be running.
func ReplaceRecord(u config.Uploader, write func(io.Writer) error) error {
	var in installer
	if os.Geteuid() == 0 {
		in.owner = perm.OwnerOf(filepath.Join(u.Spool, copydir.NeedsLogPath))
	}
	return in.writeCopyState(filepath.Join(u.Spool, copydir.LogPath), write)
}

// writeCopyState atomically creates a file in the state directory of a copied directory.
func (in *installer) writeCopyState(path string, write func(io.Writer) error) error {
	for _, dir := range []string{"../../..", "../..", "..", "."} { // from the data directory down
		if err := in.makeDataDir(filepath.Join(filepath.Dir(path), dir)); err != nil {
			return err
		}
	}
	err := safepath.ReplaceFileWith(path, nil, func(f *os.File) error {
		if in.owner != nil {
			if err := f.Chown(in.owner.IDs()); err != nil {
				return err
			}
		}
		return write(f)
	})
	if err == nil {
		in.undo = append(in.undo, func() error { return safepath.Remove(path) })
	}
	return err
}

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
