package node

import (
	"context"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/datadir"
)

// ObstaclesFor is [Obstacles] with the permissions of another account. A nil account is the caller's own.
func ObstaclesFor(ctx context.Context, c config.Config, as *config.Account) config.Problems {
	return c.ObstaclesFor(ctx, as, func() bool { return inUse(filepath.Join(c.DataDir, datadir.LockFile)) })
}
