package preflight

import (
	"errors"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	// maxSearched limits the entries of an inbox that the search for subvolumes reads.
	maxSearched = 10_000
	// maxChildren limits the warnings for one inbox.
	maxChildren = 10
)

var errSearchedEnough = errors.New("the search has reached its limit")

// ChildFileSystems returns a warning for each file system inside an inbox that accepts subdirectories. The inbox cannot
// rename files into it. Hidden directories are left out, because ZFS and Snapper keep their snapshots there.
func (c Check) ChildFileSystems() config.Problems {
	return c.childFileSystems(mount.ListAttached(), disk.Open)
}

func (c Check) childFileSystems(attached []mount.Attached, open func(string) (disk.Dir, error)) (ps config.Problems) {
	for _, dir := range c.Config.Directories() {
		isInbox := func(col config.Collector) bool { return col.Spool == dir.Path && col.HasDirectories() }
		if !slices.ContainsFunc(c.Config.Collectors, isInbox) {
			continue
		}
		children := mountsBelow(dir.Resolved, attached)
		children = append(children, subvolumesBelow(dir.Resolved, children, open)...)
		slices.Sort(children)
		for _, child := range children[:min(len(children), maxChildren)] {
			ps.Add(dir.At, message.Of(spool.RemedyChildFileSystem), "%s is another file system inside the inbox %s, so the inbox rejects the files for that directory",
				filepath.Join(dir.Path, child), dir.Path)
		}
	}
	return ps
}

// mountsBelow returns the outermost mount points below a directory, as relative paths.
func mountsBelow(top string, attached []mount.Attached) (points []string) {
	for _, m := range attached {
		below, isBelow := strings.CutPrefix(m.Point, top+"/")
		if isBelow && !strings.Contains("/"+below, "/.") && !slices.Contains(points, below) {
			points = append(points, below)
		}
	}
	return slices.DeleteFunc(slices.Clone(points), func(inner string) bool {
		return slices.ContainsFunc(points, func(outer string) bool { return strings.HasPrefix(inner, outer+"/") })
	})
}

// subvolumesBelow returns the directories that are on another device although the mount table lacks them, as btrfs
// subvolumes are. It searches the upper levels first, and ignores what it cannot read. It does not access the mount
// points, because a share may hang.
func subvolumesBelow(top string, points []string, open func(string) (disk.Dir, error)) (found []string) {
	root, err := open(top)
	if err != nil {
		return nil
	}
	tree := disk.NewTree(root)
	defer func() { _ = tree.Close() }() // it was only read
	own, err := tree.Self()
	if err != nil {
		return nil
	}
	var pending []string
	searched := 0
	list := func(dir disk.Dir, at string) {
		_ = disk.Each(dir, func(e disk.Entry) error { // an incomplete search finds less
			searched++
			if searched > maxSearched {
				return errSearchedEnough
			}
			if sub := path.Join(at, e.Name); e.Type.IsDir() && !strings.HasPrefix(e.Name, ".") && !slices.Contains(points, sub) {
				pending = append(pending, sub)
			}
			return nil
		})
	}
	list(root, "")
	for i := 0; i < len(pending); i++ {
		dir, err := tree.OpenDir(pending[i])
		if err != nil {
			continue
		}
		if st, err := dir.Self(); err == nil && st.Dev != own.Dev {
			found = append(found, pending[i])
		} else if searched < maxSearched {
			list(dir, pending[i])
		}
		_ = dir.Close() // it was only read
	}
	return found
}
