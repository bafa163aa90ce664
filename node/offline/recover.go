package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/consensus"
	"github.com/bucket-relay/bucket-relay/node/datadir"
)

// ErrOthersAnswer is returned by Recover when another server of the network is still running. In
// this package, a server is a member that takes part in raft: a voter or a standby voter. If the
// running servers are a majority, no recovery is needed. Otherwise stop them first, because they
// must not continue with their old state.
var ErrOthersAnswer = errors.New("other nodes of the network are still running")

// recoverAsk limits how long Recover waits for the other nodes to respond.
const recoverAsk = 3 * time.Second

// RecoverConfig configures Recover.
type RecoverConfig struct {
	DataDir string // data directory of a stopped node
	DryRun  bool   // only report the state and any obstacles
	Force   bool   // proceed even if other nodes respond
	Logger  *slog.Logger
}

// Recovery is the result of Recover.
type Recovery struct {
	NodeID    string           `json:"node_id"`
	Name      string           `json:"name"`
	NetworkID string           `json:"network_id"`
	LastIndex uint64           `json:"last_index"` // of this node's log; compare it with the other nodes'
	LastTerm  uint64           `json:"last_term"`
	Servers   []RecoveryServer `json:"servers"` // the other servers, sorted by id
	Done      bool             `json:"done"`
}

// RecoveryServer is another server of the network, as last known to this node.
type RecoveryServer struct {
	NodeID  string `json:"node_id"`
	Name    string `json:"name"`
	HTTP    string `json:"http"` // host:port of its admin API; empty if unknown
	Voter   bool   `json:"voter"`
	Answers bool   `json:"answers"`
}

// Recover makes a node the only voter of its network after a majority of the voters is permanently
// lost. Every entry in the node's log takes effect, and changes that only other nodes had are lost.
// The other nodes must not restart with their raft state: wipe them and join them again. When run as
// root, Recover gives all files to the owner of the data directory.
//
// Unless Force is set, it returns ErrOthersAnswer if other servers respond, with a Recovery that
// lists them. It also fails if the node is running or the directory has no raft state. After these
// errors nothing has changed. ctx limits the requests to the other servers.
func Recover(ctx context.Context, cfg RecoverConfig) (r Recovery, err error) {
	id, err := datadir.ReadIdentity(filepath.Join(cfg.DataDir, datadir.IdentityFile))
	if errors.Is(err, fs.ErrNotExist) {
		return r, fmt.Errorf("%s is not a node's data directory: it has no %s", cfg.DataDir, datadir.IdentityFile)
	}
	if err != nil {
		return r, err
	}
	lock, err := datadir.Lock(filepath.Join(cfg.DataDir, datadir.LockFile))
	if errors.Is(err, datadir.ErrLocked) {
		return r, fmt.Errorf("node %s is running in %s; stop it first", id.Name, cfg.DataDir)
	}
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, datadir.GiveToOwner(cfg.DataDir), datadir.Unlock(lock)) }()
	raft := filepath.Join(cfg.DataDir, "raft")
	found, err := consensus.Inspect(raft)
	if err != nil {
		return r, err
	}
	r, address := recoveryOf(id, found)
	if address == "" {
		return r, fmt.Errorf("node %s is neither a voter nor a nonvoter in its network's raft configuration; recover a node that is", id.Name)
	}
	askServers(ctx, r.Servers)
	if running := r.running(); len(running) > 0 && !cfg.Force {
		return r, fmt.Errorf("%w: %s", ErrOthersAnswer, strings.Join(running, ", "))
	}
	if cfg.DryRun {
		return r, nil
	}
	err = consensus.Recover(raft, id.NodeID, address, cfg.Logger)
	r.Done = err == nil
	return r, err
}

// recoveryOf summarizes a node's raft state. address is the node's own raft address, or empty if the
// node is not a server.
func recoveryOf(id datadir.Identity, in consensus.Inspection) (r Recovery, address string) {
	r = Recovery{
		NodeID: id.NodeID, Name: id.Name, NetworkID: cmp.Or(in.View.NetworkID, id.NetworkID),
		LastIndex: in.LastIndex, LastTerm: in.LastTerm, Servers: []RecoveryServer{},
	}
	for _, s := range in.Servers {
		if s.ID == id.NodeID {
			address = s.Address
			continue
		}
		one := RecoveryServer{NodeID: s.ID, Voter: s.Voter}
		for _, n := range in.View.Nodes {
			if n.ID == s.ID {
				one.Name, one.HTTP = n.Name, n.HTTP
			}
		}
		r.Servers = append(r.Servers, one)
	}
	return r, address
}

// askServers checks concurrently which of the other servers are running. A node that responds with
// another id was wiped and does not count.
func askServers(ctx context.Context, servers []RecoveryServer) {
	ctx, cancel := context.WithTimeout(ctx, recoverAsk)
	defer cancel()
	var wg sync.WaitGroup
	for i := range servers {
		s := &servers[i]
		client, err := httpapi.NewClient(s.HTTP)
		if err != nil {
			continue // its address is not known
		}
		wg.Go(func() {
			defer client.Close()
			status, err := client.Status(ctx)
			s.Answers = err == nil && status.NodeID == s.NodeID
		})
	}
	wg.Wait()
}

// running returns the names of the other servers that responded.
func (r Recovery) running() []string {
	var names []string
	for _, s := range r.Servers {
		if s.Answers {
			names = append(names, fmt.Sprintf("%s at %s", cmp.Or(s.Name, s.NodeID), s.HTTP))
		}
	}
	return names
}
