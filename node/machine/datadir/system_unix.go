//go:build unix

package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"syscall"

	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// GiveToOwner changes the owner of root-owned files in a data directory to the directory's owner,
// so that the service can read and replace them. It does nothing unless the process runs as root.
// It covers the top-level files and the whole raft directory. It does not follow symbolic links,
// and it skips files with several hard links, which could be unrelated files.
func GiveToOwner(dataDir string) (err error) {
	if os.Geteuid() != 0 {
		return nil
	}
	root, err := safepath.OpenRoot(dataDir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	info, err := root.Stat(".")
	if err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	return fs.WalkDir(root.FS(), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && name != "." && name != RaftDir && path.Dir(name) == "." {
			return fs.SkipDir
		}
		info, err := root.Lstat(name)
		if err != nil {
			return err
		}
		is := info.Sys().(*syscall.Stat_t)
		isSingleFile := info.Mode().IsRegular() && is.Nlink <= 1
		mayChange := d.IsDir() || isSingleFile
		if is.Uid != 0 || owner.Uid == 0 || !mayChange {
			return nil
		}
		return root.Lchown(name, int(owner.Uid), int(owner.Gid))
	})
}

// IsFull reports whether err comes from a full disk or an exhausted quota.
func IsFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }
