package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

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
