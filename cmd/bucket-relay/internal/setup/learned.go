package setup

import (
	"log/slog"
	"os"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/site"
)

// knownServers returns a site's network.servers and the addresses that it has learned. Like the node, it uses only
// network.servers if it cannot read the learned addresses.
func (p Plan) knownServers(cfg config.Config) []string {
	if cfg.DataDir == config.DefaultDataDir(func(string) string { return "" }, os.Geteuid()) { // the file names none
		cfg.DataDir = p.ProcessDataDir(Result{Config: cfg})
	}
	id, err := datadir.ReadIdentity(filepath.Join(cfg.DataDir, datadir.IdentityFile))
	if err != nil || !cfg.LearnsServers() {
		return cfg.Network.Servers
	}
	roster := site.NewRoster(site.RosterConfig{NodeID: id.NodeID, Servers: cfg.Network.Servers, Logger: slog.New(slog.DiscardHandler)})
	if roster.Load(filepath.Join(cfg.DataDir, datadir.ServersFile), id.NetworkID) != nil {
		return cfg.Network.Servers
	}
	return roster.URLs()
}
