package fsm

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"time"
	"unicode/utf8"
)

// Command is a proposed change to the replicated state. The proposer supplies all nondeterministic
// values: ids, times and random numbers. Body is one of this package's body types, passed by value.
//
// A command that fails leaves the state unchanged. A command whose effect is already in place
// succeeds with Result.Changed false. In addition to the errors listed for each body, any command
// returns ErrInvalid for a malformed or out-of-range name, address or number.
type Command struct {
	// ReqID identifies the request, so that a retry after a leader change returns the first outcome
	// instead of being applied again. The proposer chooses 1–64 random bytes of UTF-8.
	ReqID string
	// Time is when the proposer created the command, in UTC with millisecond precision.
	Time time.Time
	// Actor is the name of the proposing node. It is informational.
	Actor string
	// Body describes the change.
	Body Body
}

// Body describes the change that a command makes.
type Body interface{ kind() Kind }

// Kind identifies a body type in the log. Its values must never be changed or reused.
type Kind byte

// The kinds of command.
const (
	KindNetworkInit      Kind = 1
	KindClusterPut       Kind = 2
	KindClusterDelete    Kind = 3
	KindCollectorPut     Kind = 4
	KindCollectorState   Kind = 5
	KindCollectorDelete  Kind = 6
	KindHeartbeat        Kind = 7
	KindNodePut          Kind = 8
	KindNodeDelete       Kind = 9
	KindTokenPut         Kind = 10
	KindTokenRevoke      Kind = 11
	KindCollectorReplace Kind = 12
	KindGrantPut         Kind = 13
	KindApprovalPut      Kind = 14
	KindDevicePut        Kind = 15
)

// NetworkInit sets the network id. Only the first NetworkInit has an effect.
type NetworkInit struct {
	NetworkID string `json:"network_id"`
}

// ClusterPut creates or updates a cluster. Empty fields keep their current values. A new cluster
// defaults to ModeAll and DefaultFailoverAfter. Setting a mode other than ModeKey clears the
// routing key expression, Key.
//
// It returns ErrInvalid if the cluster would have ModeKey without a Key or a Key with another mode,
// if Key is not a valid regexp or exceeds 1000 bytes, or if failover_after is negative or exceeds 7
// days.
type ClusterPut struct {
	Name            ClusterName `json:"name"`
	Mode            Mode        `json:"mode,omitempty"`
	Key             string      `json:"key,omitempty"`               // regexp
	FailoverAfterMS int64       `json:"failover_after_ms,omitempty"` // milliseconds
}

// ClusterDelete removes a cluster. It returns ErrInUse if the cluster has collectors, and
// ErrNotFound if the cluster does not exist.
type ClusterDelete struct {
	Name ClusterName `json:"name"`
}

// CollectorPut registers a collector, or repeats or updates a registration. The result contains the
// collector's id and port. A missing cluster is created with ModeAll. An existing collector keeps
// its state (active or draining).
//
// If ID is set, that collector is created or updated, and is moved if Cluster differs. NewID is
// ignored. The error is ErrTaken if the collector belongs to another node, or if another collector
// has the same address and port.
//
// If ID is empty, an existing collector is matched by node, cluster, address and, if given, port.
// Among several matches, the lowest id wins. If none matches, a collector is created with NewID.
// The error is ErrTaken if NewID is in use, or if another collector has the same address and port.
//
// If Port is 0, an existing collector keeps its port unless that port is in SkipPorts or is taken
// at the new address. Otherwise the collector gets the lowest port from PortStart that is not in
// SkipPorts and is not used at the same address or by the same node. The error is ErrNoPort if no
// port up to 65535 is free. An explicit Port may be one that the node already uses at another
// address.
//
// IP addresses are compared by value, including IPv4-mapped IPv6 addresses. Host names are compared
// ignoring case and a trailing dot, and are not resolved.
type CollectorPut struct {
	ID        CollectorID `json:"id,omitempty"`
	NewID     CollectorID `json:"new_id,omitempty"`
	Cluster   ClusterName `json:"cluster"`
	Node      string      `json:"node,omitempty"` // node id; empty for legacy collectors
	Address   string      `json:"address"`
	Port      int         `json:"port,omitempty"`
	SkipPorts []int       `json:"skip_ports,omitempty"` // at most 1000
	PortStart int         `json:"port_start,omitempty"` // 0: DefaultPortStart
	// External marks a collector that is not run by a member, but by a client node or by
	// bucket-relay for Node.js. Such a collector counts as absent after three missed heartbeats.
	// Heartbeats are due every EveryMS milliseconds (1 s to 24 h; 0 means DefaultHeartbeat), and a
	// registration counts as one. A collector without a Node must be external.
	External bool  `json:"external,omitempty"`
	EveryMS  int64 `json:"every_ms,omitempty"`
	// Token is the id of the token that the requester presented. An unknown id is ignored.
	Token string `json:"token,omitempty"`
}

// CollectorState sets whether a collector accepts new files. It returns ErrNotFound if the
// collector does not exist.
type CollectorState struct {
	Cluster ClusterName `json:"cluster,omitempty"` // empty matches any cluster
	ID      CollectorID `json:"id"`
	State   State       `json:"state"`
}

// CollectorDelete removes a collector. Its cluster remains, even if empty. The result contains the
// removed collector. It returns ErrNotFound if the collector does not exist.
//
// If IfSilentSinceMS (Unix milliseconds) is set, the collector is removed only if it is external
// and has sent no heartbeat after that time.
type CollectorDelete struct {
	Cluster         ClusterName `json:"cluster,omitempty"` // empty matches any cluster
	ID              CollectorID `json:"id"`
	IfSilentSinceMS int64       `json:"if_silent_since_ms,omitempty"`
}

// Heartbeat records a heartbeat from external collectors at the command's time. It ignores unknown
// ids and times before the last heartbeat. It does not change the table.
type Heartbeat struct {
	IDs []CollectorID `json:"ids"`
}

// NodePut adds a node to the catalogue or updates its entry.
type NodePut struct {
	Node Node `json:"node"`
}

// NodeDelete removes a node and all its collectors. It returns ErrNotFound if neither exists.
type NodeDelete struct {
	ID string `json:"id"`
}

func (NetworkInit) kind() Kind     { return KindNetworkInit }
func (ClusterPut) kind() Kind      { return KindClusterPut }
func (ClusterDelete) kind() Kind   { return KindClusterDelete }
func (CollectorPut) kind() Kind    { return KindCollectorPut }
func (CollectorState) kind() Kind  { return KindCollectorState }
func (CollectorDelete) kind() Kind { return KindCollectorDelete }
func (Heartbeat) kind() Kind       { return KindHeartbeat }
func (NodePut) kind() Kind         { return KindNodePut }
func (NodeDelete) kind() Kind      { return KindNodeDelete }

// Result is the result of applying a command.
type Result struct {
	Changed   bool      // whether Table, Nodes, Tokens or NetworkID changed
	Index     uint64    // table index after the command
	Collector Collector // for collector commands: the current entry, or the last one if removed
}

const (
	commandVersion = 1
	commandHeader  = 6       // kind, version, checksum
	maxPayload     = 1 << 20 // bytes of JSON in a command
	maxReqID       = 64      // bytes
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// payload is what follows the header of a command.
type payload struct {
	ReqID  string          `json:"req_id"`
	TimeMS int64           `json:"time_ms"`
	Actor  string          `json:"actor,omitempty"`
	Body   json.RawMessage `json:"body"`
}

// Encode encodes a command for the log; see the package comment for the layout. Time is truncated
// to milliseconds. Encode returns ErrInvalid if ReqID or Body is missing or too large, or if Decode
// would reject the result. The last check matters because a single log entry that cannot be decoded
// would stop every node.
func (c Command) Encode() ([]byte, error) {
	if c.ReqID == "" || len(c.ReqID) > maxReqID {
		return nil, fmt.Errorf("%w: request id of %d bytes, want 1 to %d", ErrInvalid, len(c.ReqID), maxReqID)
	}
	if !utf8.ValidString(c.ReqID) {
		return nil, fmt.Errorf("%w: request id %q is not UTF-8", ErrInvalid, c.ReqID)
	}
	if c.Body == nil {
		return nil, fmt.Errorf("%w: command without a body", ErrInvalid)
	}
	body, err := json.Marshal(c.Body)
	if err != nil {
		return nil, fmt.Errorf("encode command: %w", err)
	}
	raw, err := json.Marshal(payload{ReqID: c.ReqID, TimeMS: c.Time.UnixMilli(), Actor: c.Actor, Body: body})
	if err != nil {
		return nil, fmt.Errorf("encode command: %w", err)
	}
	if len(raw) > maxPayload {
		return nil, fmt.Errorf("%w: command of %d bytes, want at most %d", ErrInvalid, len(raw), maxPayload)
	}
	out := make([]byte, commandHeader, commandHeader+len(raw))
	out[0] = byte(c.Body.kind())
	out[1] = commandVersion
	out = append(out, raw...)
	binary.BigEndian.PutUint32(out[2:], commandSum(out))
	if _, err := decode(out); err != nil {
		return nil, fmt.Errorf("%w: the encoded command cannot be decoded: %w", ErrInvalid, err)
	}
	return out, nil
}

// commandSum computes the checksum of an encoded command, excluding the checksum field.
func commandSum(b []byte) uint32 {
	sum := crc32.Update(0, castagnoli, b[:2])
	return crc32.Update(sum, castagnoli, b[commandHeader:])
}

// Decode decodes a command from the log. It returns ErrUnknownCommand unless this release
// understands every byte.
func Decode(b []byte) (Command, error) {
	c, err := decode(b)
	if err != nil {
		return Command{}, fmt.Errorf("%w: %w", ErrUnknownCommand, err)
	}
	return c, nil
}

func decode(b []byte) (Command, error) {
	if len(b) < commandHeader || len(b) > commandHeader+maxPayload {
		return Command{}, fmt.Errorf("invalid length of %d bytes", len(b))
	}
	kind := Kind(b[0])
	version := b[1]
	if got, want := commandSum(b), binary.BigEndian.Uint32(b[2:]); got != want {
		return Command{}, fmt.Errorf("checksum %08x, want %08x", got, want)
	}
	if version != commandVersion {
		return Command{}, fmt.Errorf("unsupported version %d of kind %d", version, kind)
	}
	var p payload
	if err := strictJSON(b[commandHeader:], &p); err != nil {
		return Command{}, err
	}
	if p.ReqID == "" || len(p.ReqID) > maxReqID {
		return Command{}, fmt.Errorf("invalid request id of %d bytes", len(p.ReqID))
	}
	body, err := decodeBody(kind, p.Body)
	if err != nil {
		return Command{}, err
	}
	return Command{ReqID: p.ReqID, Time: time.UnixMilli(p.TimeMS).UTC(), Actor: p.Actor, Body: body}, nil
}

func decodeBody(kind Kind, raw []byte) (Body, error) {
	switch kind {
	case KindNetworkInit:
		return bodyOf[NetworkInit](raw)
	case KindClusterPut:
		return bodyOf[ClusterPut](raw)
	case KindClusterDelete:
		return bodyOf[ClusterDelete](raw)
	case KindCollectorPut:
		return bodyOf[CollectorPut](raw)
	case KindCollectorState:
		return bodyOf[CollectorState](raw)
	case KindCollectorDelete:
		return bodyOf[CollectorDelete](raw)
	case KindHeartbeat:
		return bodyOf[Heartbeat](raw)
	case KindNodePut:
		return bodyOf[NodePut](raw)
	case KindNodeDelete:
		return bodyOf[NodeDelete](raw)
	case KindTokenPut:
		return bodyOf[TokenPut](raw)
	case KindTokenRevoke:
		return bodyOf[TokenRevoke](raw)
	case KindCollectorReplace:
		return bodyOf[CollectorReplace](raw)
	case KindGrantPut:
		return bodyOf[GrantPut](raw)
	case KindApprovalPut:
		return bodyOf[ApprovalPut](raw)
	case KindDevicePut:
		return bodyOf[DevicePut](raw)
	}
	return nil, fmt.Errorf("unknown kind %d", kind)
}

func bodyOf[B Body](raw []byte) (Body, error) {
	var b B
	if err := strictJSON(raw, &b); err != nil {
		return nil, fmt.Errorf("body of kind %d: %w", b.kind(), err)
	}
	return b, nil
}

// strictJSON decodes one JSON value. It rejects null, unknown fields and trailing data.
func strictJSON(raw []byte, into any) error {
	if bytes.Equal(bytes.TrimSpace(raw), []byte("null")) {
		return errors.New("unexpected JSON null")
	}
	dec := json.NewDecoder(bytes.NewReader(raw))
	dec.DisallowUnknownFields()
	if err := dec.Decode(into); err != nil {
		return err
	}
	if _, err := dec.Token(); !errors.Is(err, io.EOF) {
		return errors.New("unexpected data after the JSON value")
	}
	return nil
}
