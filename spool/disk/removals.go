package disk

import (
	"errors"
	"maps"
	"path"
	"slices"
)

// SyncRemovals makes it durable that the given paths below root no longer exist, whichever process has removed
// or renamed them or their parents. It syncs each of their parent directories once, up to root.
//
// It syncs children first. If a directory is removed during the call, the sync of its parent covers that.
// It opens every directory again, because the kernel reports a write error once for each descriptor, and
// another user of root must not miss it.
func SyncRemovals(root Dir, paths []string) error {
	parents := map[string]bool{}
	for _, p := range paths {
		for p != "." && p != "/" {
			p = path.Dir(p)
			parents[p] = true
		}
	}
	dirs := slices.SortedFunc(maps.Keys(parents), func(a, b string) int { return pathRank(b) - pathRank(a) })
	tree := NewTree(root)
	for _, dir := range dirs {
		d, err := tree.OpenDir(dir)
		if dir != "." && isChangedByOthers(err) {
			continue
		}
		if err != nil {
			return err
		}
		if err := errors.Join(d.Sync(), d.Close()); err != nil {
			return err
		}
	}
	return nil
}

// pathRank is higher for a directory than for each of its parents.
func pathRank(dir string) int {
	if dir == "." {
		return 0
	}
	return len(dir)
}
