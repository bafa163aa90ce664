package setup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
)

// The drop-in records the closed directories, because the node's user can edit the node's own records.

// closedOutboxes returns the former outboxes that the service still watches after the change. It does not access an
// attached disk or share, which may hang or be unmounted.
func (c *Change) closedOutboxes() []string {
	if c.Unit == nil || !c.isTrusted() {
		return nil
	}
	known := slices.Clone(c.Unit.Closed)
	attached := service.MountPoints(c.Unit)
	for _, u := range c.Config.ListedUploaders() {
		known = append(known, u.Spool)
	}
	slices.Sort(known)
	return slices.DeleteFunc(slices.Compact(known), func(dir string) bool {
		if isBelow(dir, c.Next.WritableDirs()...) || slices.Contains(c.Next.CopiedDirs(), dir) || slices.Contains(c.formerStaging, dir) {
			return true
		}
		return !isBelow(dir, attached...) && !isRealSpool(dir)
	})
}

// CanWatch reports whether the node can still count the files of an outbox after it is closed.
func (c *Change) CanWatch(outbox string) bool {
	return c.Unit == nil || !service.IsPrivate(outbox) || !isBelow(outbox, service.MountPoints(c.Unit)...)
}

// isRealSpool reports whether a path has no symbolic links, and leads to a present or former outbox or inbox.
func isRealSpool(dir string) bool {
	resolved, err := LocalDir(dir)
	return err == nil && resolved == dir && exists(filepath.Join(dir, ".relay"))
}

// formerDirs returns the other directories that the node no longer uses after the change. A missing directory stays
// in the list, because its disk may return.
func (c *Change) formerDirs() []string {
	if c.Unit == nil {
		return nil
	}
	known := slices.Concat(c.Unit.Former, c.Unit.Closed)
	if c.isTrusted() {
		known = append(known, c.Config.WritableDirs()...)
	}
	slices.Sort(known)
	current := slices.Concat(c.Next.WritableDirs(), c.closedOutboxes())
	return slices.DeleteFunc(slices.Compact(known), func(dir string) bool { return slices.Contains(current, dir) })
}

// findClosed sorts the closed directories into c.closed, which a new user takes over, and c.unavailable.
func (c *Change) findClosed() {
	outboxes := c.closedOutboxes()
	attached := service.MountPoints(c.Unit)
	dirs := slices.Concat(outboxes, c.formerDirs(), c.unusedManagedDirs())
	unreachable := mount.Probe(dirs)
	c.closed = nil
	c.unavailable = nil
	for _, dir := range dirs {
		if unreachable[dir] != nil || (isBelow(dir, attached...) && !exists(dir)) {
			c.unavailable = append(c.unavailable, dir)
		} else if resolved, err := LocalDir(dir); err == nil && isDir(resolved) {
			isWatched := slices.Contains(outboxes, dir) && exists(filepath.Join(dir, ".relay"))
			c.closed = append(c.closed, sharing{dir: resolved, isInbox: hasLedger(resolved), isUnused: !isWatched})
		}
	}
}

// unusedManagedDirs returns the managed directories for which the site has lost its rights.
func (c *Change) unusedManagedDirs() (dirs []string) {
	if archive := c.Next.Managed.Archive; archive != "" {
		dirs = append(dirs, archive)
	}
	for _, parent := range c.Next.Managed.Parents() {
		entries, _ := os.ReadDir(parent) // the handover of the parent reports the error
		for _, e := range entries {
			if dir := filepath.Join(parent, e.Name()); e.IsDir() && isRealSpool(dir) {
				dirs = append(dirs, dir)
			}
		}
	}
	used := sharingsOf(c.Next, nil)
	return slices.DeleteFunc(dirs, func(dir string) bool {
		return slices.ContainsFunc(used, func(s sharing) bool { return s.dir == dir })
	})
}

// SkippedDirs describes the closed directories that a change of user cannot reach.
func (c *Change) SkippedDirs() (all []string) {
	for _, dir := range c.unavailable {
		all = append(all, fmt.Sprintf("The closed directory %s is not available, so %s keeps any files and access there. If it still exists, mount it first.",
			dir, c.Owner.Name))
	}
	return all
}

func hasLedger(dir string) bool { return exists(filepath.Join(dir, ".relay", "ledger.db")) }
