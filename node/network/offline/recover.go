package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// ErrOthersAnswer is returned by Recover when another server of the network is still running. In
// this package, a server is a member that takes part in raft: a voter or a standby voter. If the
// running servers are a majority, no recovery is needed. Otherwise stop them first, or set
// RecoverConfig.Force.
var ErrOthersAnswer = errors.New("other nodes of the network are still running")

// RecoverConfig configures Recover.
type RecoverConfig struct {
	DataDir string // data directory of a stopped node
	DryRun  bool   // only report the state and what prevents a recovery
	Force   bool   // proceed even if other nodes respond
	Logger  *slog.Logger
	Machine *dial.Machine // opens the connections to the other nodes; nil is the machine on which the process runs
}

// Recovery is the result of Recover.
type Recovery struct {
	NodeID     string           `json:"node_id"`
	Name       string           `json:"name"`
	NetworkID  string           `json:"network_id"`
	LastIndex  uint64           `json:"last_index"` // of this node's log; compare it with the other nodes'
	LastTerm   uint64           `json:"last_term"`
	Generation uint64           `json:"network_generation"` // before the recovery; terms of different generations cannot be compared
	Servers    []RecoveryServer `json:"servers"`            // the other servers, sorted by id
	Done       bool             `json:"done"`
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
// lost. Every entry in the node's log takes effect, and the node starts a new generation of the network.
// The other members then hand over their revocations, and wait for the command rejoin. When run as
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
	askServers(ctx, cfg, r.Servers)
	if running := r.running(); len(running) > 0 && !cfg.Force {
		return r, fmt.Errorf("%w: %s", ErrOthersAnswer, strings.Join(running, ", "))
	}
	if cfg.DryRun {
		return r, nil
	}
	// The generation is stored first. After a crash in between, the node has no quorum and needs another recovery. In the
	// other order, it would lead a second log of the old generation.
	id.NetworkGeneration = consensus.NewGeneration(max(found.LastIndex, id.NetworkGeneration, id.Newer.Generation))
	id.NetworkID = r.NetworkID
	id.Newer = datadir.Encounter{}
	if err := datadir.WriteIdentity(cfg.DataDir, id); err != nil {
		return r, err
	}
	err = consensus.Recover(raft, id.NodeID, address, id.NetworkGeneration, cfg.Logger)
	r.Done = err == nil
	return r, err
}

// recoveryOf summarizes a node's raft state. address is the node's own raft address, or empty if the
// node is not a server.
func recoveryOf(id datadir.Identity, in consensus.Inspection) (r Recovery, address string) {
	r = Recovery{
		NodeID:     id.NodeID,
		Name:       id.Name,
		NetworkID:  cmp.Or(in.View.NetworkID, id.NetworkID),
		LastIndex:  in.LastIndex,
		LastTerm:   in.LastTerm,
		Generation: id.NetworkGeneration,
		Servers:    []RecoveryServer{},
	}
	for _, s := range in.Servers {
		if s.ID == id.NodeID {
			address = s.Address
			continue
		}
		one := RecoveryServer{NodeID: s.ID, Voter: s.Voter}
		for _, n := range in.View.Nodes {
			if n.ID == s.ID {
				one.Name = n.Name
				one.HTTP = n.HTTP
			}
		}
		r.Servers = append(r.Servers, one)
	}
	return r, address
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

// recoverAsk limits how long Recover waits for the other nodes to respond.
const recoverAsk = 3 * time.Second

// askServers checks concurrently which of the other servers are running. A node that responds with
// another id was wiped and does not count. Nor does a member that has left raft for a newer generation.
// A node that rejects the request counts, because it may be the server.
func askServers(ctx context.Context, cfg RecoverConfig, servers []RecoveryServer) {
	ctx, cancel := context.WithTimeout(ctx, recoverAsk)
	defer cancel()
	access := localAccess(cfg)
	var wg sync.WaitGroup
	for i := range servers {
		s := &servers[i]
		wg.Go(func() {
			status, err := statusOf(ctx, access, s.HTTP)
			if errors.Is(err, keyring.ErrPlain) { // the server has not received the network key yet
				status, err = statusOf(ctx, httpapi.Access{From: cfg.Machine}, s.HTTP)
			}
			isRunning := err == nil && status.NodeID == s.NodeID && status.Code != spool.CodeSuperseded
			s.Answers = isRunning || isRejection(err)
		})
	}
	wg.Wait()
}

// localAccess returns the access that the token for local commands gives, which every member accepts. The token is sent
// only to a node that has proven its network key. Without a usable token, the requests are not encrypted.
func localAccess(cfg RecoverConfig) httpapi.Access {
	access := httpapi.Access{From: cfg.Machine}
	raw, err := safepath.ReadFile(filepath.Join(cfg.DataDir, datadir.TokenFile))
	if err != nil {
		return access
	}
	token := strings.TrimSpace(string(raw))
	identity, _, err := keyring.FromToken(token)
	if err != nil {
		return access
	}
	access.Token = func(string) string { return token }
	access.Secure = func(ctx context.Context, address string, dial httpapi.Dial) (net.Conn, error) {
		return identity.Dial(ctx, address, keyring.NameOf(""), false, func(ctx context.Context) (net.Conn, error) { return dial(ctx, address) })
	}
	return access
}

func statusOf(ctx context.Context, access httpapi.Access, address string) (httpapi.Status, error) {
	client, err := httpapi.NewClientWith(access, address)
	if err != nil { // the address is not known
		return httpapi.Status{}, err
	}
	defer client.Close()
	return client.Status(ctx)
}

// isRejection reports whether a node runs and does not accept the token, as after its expiry or a new network key.
func isRejection(err error) bool {
	return errors.Is(err, httpapi.ErrNoToken) || errors.Is(err, httpapi.ErrForbidden) || errors.Is(err, keyring.ErrOtherKey)
}
