package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/preflight"
)

// warnOfRoot logs a warning if root starts another user's node. Call it before the start rewrites the identity file.
func (n *Node) warnOfRoot() {
	if os.Geteuid() != 0 {
		return
	}
	if last := preflight.LastUser(n.cfg); last != nil && last.UID > 0 {
		n.log.Warn("the node now runs as root, and writes files that its usual user cannot read", "user", last.Name,
			"remedy", "before you start it as that user again, run: "+preflight.ChownCommand(n.cfg, last.Name))
	}
}

// explainOtherOwner adds a remedy to a denied start if another user has run the node in this user's data directory.
func explainOtherOwner(err error, cfg config.Config) error {
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}
	if remedy := preflight.OtherUserRemedy(cfg, os.Geteuid()); remedy != "" {
		return fmt.Errorf("%w; %s", err, remedy)
	}
	return err
}
