package node

import (
	"errors"
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// errResetPending rejects a reload. The running node would use the new credentials with its previous identity.
var errResetPending = errors.New("the configuration is for a new node, which replaces this one; restart the node")

// openIdentity opens the identity in the locked data directory. It first carries out a [datadir.Reset] for this
// configuration.
func (n *Node) openIdentity() (*datadir.Keeper, error) {
	dir := n.cfg.DataDir
	n.isFirstStart = !datadir.HasNodeState(dir)
	reset, err := datadir.ReadReset(dir)
	if err != nil {
		return nil, err
	}
	if reset.IsFor(n.cfg.Name, networkKeysOf(n.cfg)) {
		isApplied, err := reset.Apply(dir)
		if err != nil {
			return nil, err
		}
		if isApplied && reset.Dir != "" {
			n.log.Info("starting as a new node; the state of the previous node was set aside", "dir", reset.Destination(dir))
		}
	}
	n.logRenamedSite()
	return datadir.OpenIdentity(dir, n.cfg.Name)
}

// logRenamedSite covers the changes of name that join has not seen.
func (n *Node) logRenamedSite() {
	previous, err := datadir.ReadIdentity(filepath.Join(n.cfg.DataDir, datadir.IdentityFile))
	if err != nil || n.cfg.Security.Token == "" || strings.EqualFold(previous.Name, n.cfg.Name) {
		return
	}
	join := message.Run("join", message.Choice("FILE")).With("--new-identity").With("--data-dir", message.Path(n.cfg.DataDir)).Mention()
	n.log.Warn("the site has a new name, and keeps its identity", "previous", previous.Name,
		"remedy", message.Format("if this machine is a copy of another site, run %s here", join).String())
}

// loadAgain reads the configuration for a reload.
func (n *Node) loadAgain() (config.Config, error) {
	next, err := n.cfg.Again()
	if err != nil {
		return next, err
	}
	reset, _ := datadir.ReadReset(n.cfg.DataDir) // the next start reports an error
	if reset.IsFor(next.Name, networkKeysOf(next)) {
		return next, errResetPending
	}
	return next, nil
}

// networkKeysOf returns the ids of a member's network keys, or of the network key that has signed a site's token.
func networkKeysOf(cfg config.Config) []string {
	if cfg.Security.Keys != nil {
		return cfg.Security.Keys.Names()
	}
	_, token, err := keyring.FromToken(string(cfg.Security.TokenInFile))
	if err != nil {
		return nil
	}
	return []string{token.Key.String()}
}

// markDirectories has the outboxes and inboxes record the node's name. Only a node with credentials does that, because
// the name of any other node may change at each start, as in a container.
func (n *Node) markDirectories() {
	if n.access.Guard() != nil {
		n.mounts.MarkWith(n.cfg.Name)
	}
}
