package node

import (
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// applyUnlessLockout applies a configuration, and reports the sites and tokens whose network key it removes. If there
// are any and req.AvoidLockout is set, it changes nothing.
func (n *Node) applyUnlessLockout(next config.Config, req httpapi.ReloadRequest) (httpapi.Reloaded, error) {
	var lockout *httpapi.KeyDependents
	if fleet, err := n.fleetAdmin(); err == nil && next.Security.Keys != nil { // only a member knows sites and tokens
		lockout = fleet.LockedOutBy(n.life, next.Security.Keys)
	}
	if lockout != nil && req.AvoidLockout {
		return httpapi.Reloaded{Lockout: lockout, Cancelled: true}, nil
	}
	if lockout != nil && len(lockout.Sites)+len(lockout.Tokens) > 0 {
		n.log.Warn("the reload removes a network key that sites or tokens depend on", "sites", len(lockout.Sites), "tokens", len(lockout.Tokens),
			"remedy", n.cfg.Place().Text(message.Format("to admit them again, put the line back into the key file, reload, and run %s", message.Run("key status"))))
	}
	done, err := n.apply(next)
	done.Lockout = lockout
	return done, err
}
