package inbox

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
)

// checkPath applies the inbox's rule for paths.
func (l layout) checkPath(path string) error {
	if l.cfg.Tree {
		return spool.CheckTreePath(path)
	}
	return spool.CheckPath(path)
}

// checkKind rejects an executable file unless the inbox accepts a tree, and a directory with content.
func (l layout) checkKind(a spool.Arrival) error {
	switch {
	case a.Executable && !l.cfg.Tree:
		return fmt.Errorf("%w: only an inbox with `tree` accepts an executable file", spool.ErrName)
	case spool.IsDirectory(a.Name) && a.Size != 0:
		return fmt.Errorf("%w: ends with a slash, but a directory must have the size 0", spool.ErrName)
	}
	return nil
}

// modeOf returns the mode of a published file. The sender decides only whether its readers may execute it.
func (l layout) modeOf(a spool.Arrival) fs.FileMode {
	if !a.Executable || l.dirs.hasWindowsNames {
		return l.cfg.FileMode
	}
	readers := l.cfg.FileMode & 0o444
	return l.cfg.FileMode | readers>>2
}

// createDirectory begins S6 for a directory. An existing directory stays as it is.
//
// An empty directory is an item without content, so it shares the ledger, the receipts and the recovery of files. It is
// created in place, because the rename of a staged directory would replace an existing directory or fail. The inbox
// never removes a directory, because the consumer may be about to use it.
func (n *renamer) createDirectory(name string) error {
	if err := n.in.layout.checkWindowsPath(name); err != nil {
		return err
	}
	path := strings.TrimSuffix(name, "/")
	dir, err := n.in.dirs.root.EnsureDir(path)
	if errors.Is(err, spool.ErrUnsafe) {
		return notADirectory(path)
	}
	if err != nil {
		return n.in.dirs.nameError(err)
	}
	_ = dir.Close() // finishDirectories syncs it
	n.in.dirs.root.MarkUnsynced(name)
	return nil
}

// finishDirectories completes S6 for the directories among the items. Recovery treats an item without a stage file as
// published, so the directories are durable before their stage files are removed.
func (n *renamer) finishDirectories(done []*staging) error {
	isDirectory := func(s *staging) bool { return spool.IsDirectory(s.row.name) }
	if !slices.ContainsFunc(done, isDirectory) {
		return nil
	}
	if err := n.in.dirs.root.Sync(); err != nil {
		return err
	}
	for _, s := range done {
		if !isDirectory(s) {
			continue
		}
		if err := n.in.dirs.stage.Remove(s.row.key.stageName()); err != nil {
			return err
		}
	}
	return n.in.dirs.stage.Sync()
}
