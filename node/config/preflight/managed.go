package preflight

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

var errBaseMissing = errors.New("the base directory or its content is missing")

// CreateManaged creates the managed directories that the node has never opened. It returns the
// configuration without the directories that it could not create, which are added to Unmet. A directory that the
// node has opened before is not created again, because its file system may not be mounted yet.
//
// It also creates the default archives.
func CreateManaged(c config.Config) config.Config {
	for _, u := range c.Uploaders {
		if u.HasDefaultArchive && makeShared(filepath.Dir(u.Archive)) == nil {
			_ = makeShared(u.Archive) // the outbox reports a missing archive, and stays closed
		}
	}
	if c.Managed.BaseDir == "" {
		return c
	}
	known := c.OpenedDirs()
	return c.WithoutManaged(func(path string) (reason string, remedy message.Text) {
		if known[path] {
			return "", nil
		}
		switch err := createManaged(c, path); {
		case errors.Is(err, errBaseMissing):
			return err.Error(), message.Of("at the site, mount or restore " + config.ShellWord(c.Managed.BaseDir))
		case err != nil:
			return err.Error(), message.Format("at the site, let the node's user create directories in %s, as with %s",
				config.ShellWord(filepath.Dir(path)), message.Run("add").AsRoot().Mention())
		}
		return "", nil
	})
}

func createManaged(c config.Config, path string) error {
	if parent := filepath.Dir(path); !config.Exists(parent) {
		if AwaitsBaseDir(c) {
			return errBaseMissing
		}
		if err := makeShared(parent); errors.Is(err, fs.ErrNotExist) {
			return errBaseMissing
		} else if err != nil {
			return err
		}
	}
	return makeShared(path)
}

// AwaitsBaseDir reports whether a site's base directory is missing. It may also be an empty mount point if out or in is
// missing although the node has used it.
func AwaitsBaseDir(c config.Config) bool {
	for path := range c.OpenedDirs() {
		if parent := filepath.Dir(path); filepath.Dir(parent) == c.Managed.BaseDir && !config.Exists(parent) {
			return true
		}
	}
	return !config.Exists(c.Managed.BaseDir)
}

// makeShared durably creates a directory unless it exists. Its mode is 0755 whatever the umask, as with join.
// If the parent has a default ACL, as after grant, that decides instead, because a chmod would limit its users.
func makeShared(path string) error {
	if config.Exists(path) {
		return nil
	}
	if err := safepath.Mkdir(path, 0o775); err != nil {
		return err
	}
	if !perm.HasDefaultACL(path) {
		if err := safepath.Chmod(path, 0o755); err != nil {
			return err
		}
	}
	return safepath.SyncDir(filepath.Dir(path))
}
