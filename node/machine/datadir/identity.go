package datadir

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"
	"uuid"

	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// Identity is the content of <data_dir>/node.json. It identifies the node for the lifetime of its
// data directory. Wiping the directory creates a new node.
type Identity struct {
	NodeID      string `json:"node_id"` // UUID, generated once
	Name        string `json:"name"`
	NetworkID   string `json:"network_id"` // empty in a static network
	Incarnation uint64 `json:"generation"` // increases at each start, and when the gossip address changes
	// Leaving is set before the node asks the network to remove it. A node that starts with Leaving
	// set gets a new identity.
	Leaving bool `json:"leaving,omitempty"`
	// NetworkGeneration is the generation of the network to which a member's raft log and table belong; see package
	// generation. It is 0 until the first restore, recovery or adoption.
	NetworkGeneration uint64 `json:"network_generation,omitempty"`
	// Newer is set from the moment at which a member meets a newer generation until it has that generation's table.
	Newer Encounter `json:"newer,omitzero"`
	// OwnAdvertise is a member's setting advertise if that has led directly to its machine. It is empty behind NAT.
	OwnAdvertise string `json:"own_advertise,omitempty"`
}

// Encounter records where a member has met a generation of its network.
type Encounter struct {
	Generation uint64    `json:"generation"`
	Member     string    `json:"member"` // name of a member of that generation
	HTTP       string    `json:"http"`   // host:port of that member's admin API
	At         time.Time `json:"at"`
}

// IsSuperseded reports whether the member has met a newer generation, and has not begun to rejoin.
func (id Identity) IsSuperseded() bool { return id.Newer.Generation > id.NetworkGeneration }

// IsOutdated reports whether the member's table is known to belong to an older generation. That lasts while it rejoins.
func (id Identity) IsOutdated() bool { return id.Newer.Generation > 0 }

func (id Identity) encode() []byte {
	raw, _ := json.MarshalIndent(id, "", "  ") // cannot fail for these field types
	return append(raw, '\n')
}

// Keeper holds the identity of a running node. Safe for concurrent use.
type Keeper struct {
	file    *File
	isNew   bool // the node id was generated at this start
	backlog Backlog

	changing sync.Mutex // held during a write
	id       atomic.Pointer[Identity]
}

// ErrDamaged is returned when node.json cannot be parsed or has no node id.
var ErrDamaged = errors.New("damaged")

// OpenIdentity reads or creates the node's identity and increments its incarnation.
//
// The identity is durable on return, unless the disk is full or hangs. The identity then joins the
// backlog; see also [Keeper.UnsavedID]. An unparsable file results in ErrDamaged, because generating
// a new id would create a different node.
func OpenIdentity(dir, name string) (*Keeper, error) {
	path := filepath.Join(dir, IdentityFile)
	id, err := ReadIdentity(path)
	hasLeft := err == nil && id.Leaving
	k := &Keeper{file: NewFile(path), isNew: errors.Is(err, fs.ErrNotExist) || hasLeft}
	if k.isNew {
		err = nil
		if hasLeft {
			err = removeNetwork(dir)
		}
		id = Identity{NodeID: NewID()}
	}
	if err != nil {
		return nil, err
	}
	k.id.Store(&id)
	return k, k.change(func(id *Identity) {
		id.Name = name
		id.Incarnation++
	})
}

// WriteIdentity durably replaces the identity in the data directory of a stopped node.
func WriteIdentity(dir string, id Identity) error {
	return WriteFile(filepath.Join(dir, IdentityFile), id.encode())
}

// ReadIdentity reads an identity file. It returns fs.ErrNotExist if the file does not exist.
func ReadIdentity(path string) (id Identity, err error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return id, err
	}
	damaged := func(cause error) error {
		return fmt.Errorf("%s is %w (%w): restore it, or move it away to become a new node", path, ErrDamaged, cause)
	}
	if err := json.Unmarshal(raw, &id); err != nil {
		return id, damaged(err)
	}
	if id.NodeID == "" {
		return id, damaged(errors.New("no node id"))
	}
	return id, nil
}

// Get returns the current identity. It does not wait for the disk.
func (k *Keeper) Get() Identity {
	if id := k.id.Load(); id != nil {
		return *id
	}
	return Identity{}
}

// Backlog returns the backlog of the data directory. The node must call its Retry periodically.
func (k *Keeper) Backlog() *Backlog { return &k.backlog }

// UnsavedID returns an error while the node id exists only in memory. The node must not join a
// network or register a collector until then, because it would have another id after a restart.
func (k *Keeper) UnsavedID() error {
	if !k.isNew || k.file.Written() {
		return nil
	}
	return fmt.Errorf("the node's new id is not saved yet: %w", cmp.Or(k.file.Err(), ErrStalled))
}

// Become sets and stores the node id. A client node uses it to adopt the id derived from its key
// pair.
func (k *Keeper) Become(nodeID string) error {
	if k.Get().NodeID == nodeID {
		return nil
	}
	return k.change(func(id *Identity) { id.NodeID = nodeID })
}

// NextIncarnation increments the incarnation, as a start does, and returns it. The write may join the backlog.
func (k *Keeper) NextIncarnation() (uint64, error) {
	err := k.change(func(id *Identity) { id.Incarnation++ })
	return k.Get().Incarnation, err
}

// Joined records the network that the node has joined. The write may join the backlog.
func (k *Keeper) Joined(networkID string) error {
	return k.change(func(id *Identity) { id.NetworkID = networkID })
}

// JoinedGeneration is like Joined, and records the generation in the same write.
func (k *Keeper) JoinedGeneration(networkID string, generation uint64) error {
	return k.change(func(id *Identity) {
		id.NetworkID = networkID
		id.NetworkGeneration = generation
	})
}

// SetNewer records a newer generation, or with the zero value that the member has rejoined. The write may join the
// backlog.
func (k *Keeper) SetNewer(newer Encounter) error {
	return k.change(func(id *Identity) { id.Newer = newer })
}

// SetOwnAdvertise sets [Identity.OwnAdvertise]. It writes only a change, and the write may join the backlog.
func (k *Keeper) SetOwnAdvertise(host string) error {
	if k.Get().OwnAdvertise == host {
		return nil
	}
	return k.change(func(id *Identity) { id.OwnAdvertise = host })
}

// SetNetworkGeneration records the generation of the member's next raft log. The change is durable if it returns nil.
func (k *Keeper) SetNetworkGeneration(generation uint64) error {
	return k.changeDurably(func(id *Identity) { id.NetworkGeneration = generation }, func(*Identity) {})
}

// SetLeaving records that the node is about to leave the network, or that leaving failed. The
// change is durable if it returns nil.
func (k *Keeper) SetLeaving(leaving bool) error {
	// A node keeps its identity if leaving has failed.
	return k.changeDurably(func(id *Identity) { id.Leaving = leaving }, func(id *Identity) { id.Leaving = false })
}

// changeDurably applies a change only if it reaches the disk. Otherwise it applies fallback, which may join the
// backlog. A hung write may still complete, so the file must then get a value that is safe.
func (k *Keeper) changeDurably(do, fallback func(*Identity)) error {
	k.changing.Lock()
	defer k.changing.Unlock()
	next := k.Get()
	do(&next)
	if err := k.file.Write(next.encode()); err != nil {
		safe := k.Get()
		fallback(&safe)
		k.id.Store(&safe)
		_ = k.backlog.Write(k.file, safe.encode()) // the first error takes precedence
		return fmt.Errorf("save the node's identity: %w", err)
	}
	k.id.Store(&next)
	return nil
}

// change applies a change that may join the backlog.
func (k *Keeper) change(do func(*Identity)) error {
	k.changing.Lock()
	defer k.changing.Unlock()
	next := k.Get()
	do(&next)
	if err := k.backlog.Write(k.file, next.encode()); err != nil {
		return fmt.Errorf("save the node's identity: %w", err)
	}
	k.id.Store(&next)
	return nil
}

// Belongs returns an error if networkID differs from the node's network id. An empty id on either
// side matches.
func (k *Keeper) Belongs(networkID string) error {
	own := k.Get().NetworkID
	if own == "" || networkID == "" || own == networkID {
		return nil
	}
	return fmt.Errorf("the server belongs to another network (%s), but this node belongs to network %s", networkID, own)
}

// Forget gives the directory a new identity without a network. A node does this after
// leaving, because its id cannot be reused. The table and raft state are removed first, so that a
// crash can leave the old identity without state, but never a new identity with old state.
func Forget(dir, name string) error {
	if err := removeNetwork(dir); err != nil {
		return err
	}
	return WriteJSON(filepath.Join(dir, IdentityFile), Identity{NodeID: NewID(), Name: name})
}

// RemoveRaft durably removes the raft state of a member whose raft is closed.
func RemoveRaft(dir string) error {
	// A partly removed directory could hold a snapshot without its log, so the directory loses its name first.
	raft := filepath.Join(dir, RaftDir)
	discarded := raft + ".tmp"
	if err := safepath.RemoveAll(discarded); err != nil {
		return err
	}
	if err := Rename(raft, discarded); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errors.Join(safepath.RemoveAll(discarded), safepath.SyncDir(dir))
}

// removeNetwork removes the files that tie the directory to a network.
func removeNetwork(dir string) error {
	err := errors.Join(safepath.RemoveAll(filepath.Join(dir, RaftDir)), safepath.RemoveAll(filepath.Join(dir, TableFile)),
		safepath.RemoveAll(filepath.Join(dir, ClientFile)), safepath.SyncDir(dir))
	if err != nil {
		return fmt.Errorf("remove the state of the previous network: %w", err)
	}
	return nil
}

// NewID returns a random version 4 UUID (RFC 9562).
func NewID() string { return uuid.NewV4().String() }
