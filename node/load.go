package node

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/datadir"
)

// Aliases for the configuration types that callers of this package need. See package config.
type (
	Config    = config.Config
	Overrides = config.Overrides
	Problems  = config.Problems
	Problem   = config.Problem
)

// Load builds a node's configuration. See [config.Load].
func Load(path string, env func(string) string, flags Overrides) (Config, error) {
	return config.Load(path, env, flags)
}

// Obstacles returns the problems that would prevent the current user from starting a node with this
// configuration on this machine now.
func Obstacles(ctx context.Context, c config.Config) config.Problems {
	return ObstaclesFor(ctx, c, nil)
}

// ObstaclesFor is [Obstacles] with the permissions of another account. A nil account is the caller's own.
func ObstaclesFor(ctx context.Context, c config.Config, as *config.Account) config.Problems {
	return c.ObstaclesFor(ctx, as, func() bool { return inUse(filepath.Join(c.DataDir, datadir.LockFile)) })
}

// inUse reports whether a node holds or may hold the lock of a data directory. A lock file that
// this user cannot open counts as in use, because it most likely belongs to a node that runs as a
// system service.
func inUse(lock string) bool {
	if _, err := os.Lstat(lock); errors.Is(err, fs.ErrNotExist) {
		return false
	}
	f, err := datadir.Lock(lock)
	if err != nil {
		return true
	}
	_ = datadir.Unlock(f) // nothing was written
	return false
}
