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

// Command is one change of the replicated state, as a node proposes it. The
// proposer chooses everything that the state cannot know: ids, times and random
// values. Body is one of the body types of this package, by value.
//
// Every command with an error leaves the state as it was, and every command that
// asks for what is so already succeeds with Result.Changed false. Beside the
// errors that are named with each body, all of them return ErrInvalid for names,
// addresses and numbers that are none or are out of bounds.
type Command struct {
	// ReqID names the request, so that one sent again after a lost leadership
	// is answered and not repeated. 1–64 bytes of UTF-8, drawn at random by the
	// proposer.
	ReqID string
	// Time is when the proposer made the command, to the millisecond, UTC.
	Time time.Time
	// Actor is the name of the node that proposed it, for people.
	Actor string
	// Body says what is to change.
	Body Body
}

// Body is what a command changes.
type Body interface{ kind() Kind }

// Kind tells the bodies apart in the log. Numbers are never changed or reused.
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
)

// NetworkInit gives the network its id. The first one holds; others change nothing.
type NetworkInit struct {
	NetworkID string `json:"network_id"`
}

// ClusterPut makes a cluster or changes it. Empty fields keep what there is, or
// the default for a new cluster: mode all, DefaultFailoverAfter. A mode other
// than key drops the key that there was. ErrInvalid when the outcome makes no
// sense: mode key without a key, a key with another mode, a key that is no
// regexp or longer than 1000 bytes, failover_after below 0 or beyond 7 days.
type ClusterPut struct {
	Name            ClusterName `json:"name"`
	Mode            Mode        `json:"mode,omitempty"`
	Key             string      `json:"key,omitempty"`               // regexp
	FailoverAfterMS int64       `json:"failover_after_ms,omitempty"` // milliseconds
}

// ClusterDelete removes a cluster. ErrInUse while it has collectors,
// ErrNotFound when there is none.
type ClusterDelete struct {
	Name ClusterName `json:"name"`
}

// CollectorPut registers a collector, or repeats or changes a registration; the
// result has its id and port. A cluster that does not exist is made, with mode
// all. The state (active or draining) of a known collector stays as it is.
//
// With an ID: that collector is made or changed, and moves when Cluster is
// another. ErrTaken when it belongs to another node, or when another collector
// has the same address and port. NewID is not looked at.
//
// Without an ID the registration is known by node, cluster, address and port –
// or node, cluster and address, where no port is given; of several the one with
// the lowest id – and gets the same answer as before; else a collector NewID is
// made. ErrTaken when NewID is in use, or another collector has the address and
// port.
//
// With Port 0 a known collector keeps its port unless that is among SkipPorts
// or is somebody else's at its new address; else it is given the lowest port
// from PortStart on that no collector at the same address and none of the same
// node has and that is not in SkipPorts; ErrNoPort when there is none up to
// 65535. A port that is asked for may be one that the node has at another
// address.
//
// Addresses are the same when they are the same IP address in any form, also
// IPv4 within IPv6, or the same host name in any case, with or without a dot at
// the end. Names are not resolved.
type CollectorPut struct {
	ID        CollectorID `json:"id,omitempty"`
	NewID     CollectorID `json:"new_id,omitempty"`
	Cluster   ClusterName `json:"cluster"`
	Node      string      `json:"node,omitempty"` // node id; empty for the original's collectors
	Address   string      `json:"address"`
	Port      int         `json:"port,omitempty"`
	SkipPorts []int       `json:"skip_ports,omitempty"` // at most 1000
	PortStart int         `json:"port_start,omitempty"` // 0: DefaultPortStart
	// External is set for a collector that no member runs: it counts as absent when it
	// misses three heartbeats, which are due every EveryMS milliseconds (1 s to
	// 24 h; 0: DefaultHeartbeat). Its registration is a heartbeat. One without a
	// Node has to be external.
	External bool  `json:"external,omitempty"`
	EveryMS  int64 `json:"every_ms,omitempty"`
	// Token is the id of the one that whoever asks has shown. One without a record is passed over.
	Token string `json:"token,omitempty"`
}

// CollectorState sets whether a collector takes new files. ErrNotFound when
// there is none.
type CollectorState struct {
	Cluster ClusterName `json:"cluster,omitempty"` // empty: whichever has it
	ID      CollectorID `json:"id"`
	State   State       `json:"state"`
}

// CollectorDelete removes a collector. With IfSilentSinceMS it removes an
// external one only if its last heartbeat is not younger (Unix milliseconds),
// and else changes nothing, nor does it remove one that is not external. Its
// cluster stays, also when it is empty. ErrNotFound when there is none. The
// result has the collector as it was. IfSilentSinceMS is sent by leaders of older
// versions alone: now a collector that is silent stays until a person removes it.
type CollectorDelete struct {
	Cluster         ClusterName `json:"cluster,omitempty"` // empty: whichever has it
	ID              CollectorID `json:"id"`
	IfSilentSinceMS int64       `json:"if_silent_since_ms,omitempty"`
}

// Heartbeat notes that external collectors were heard of at the command's
// time. Unknown ids, and times before the last one, are passed over. It is no
// change of the table.
type Heartbeat struct {
	IDs []CollectorID `json:"ids"`
}

// NodePut enters a node in the catalogue or changes its entry.
type NodePut struct {
	Node Node `json:"node"`
}

// NodeDelete removes a node and all its collectors. ErrNotFound when neither exists.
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

// Result is what applying a command yields beside an error.
type Result struct {
	Changed   bool      // false: Table, Nodes, Tokens and NetworkID were so already
	Index     uint64    // of the table after the command
	Collector Collector // of the commands on a collector: as it stands in the table, or last stood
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

// Encode renders a command for the log; see the package comment for the layout.
// Time is cut to milliseconds. ErrInvalid when ReqID or Body is missing or too
// large, or when Decode would not take the bytes: one such entry in the log
// stops every node.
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
	out[0], out[1] = byte(c.Body.kind()), commandVersion
	out = append(out, raw...)
	binary.BigEndian.PutUint32(out[2:], commandSum(out))
	if _, err := decode(out); err != nil {
		return nil, fmt.Errorf("%w: command that cannot be read back: %w", ErrInvalid, err)
	}
	return out, nil
}

// commandSum covers everything but itself.
func commandSum(b []byte) uint32 {
	sum := crc32.Update(0, castagnoli, b[:2])
	return crc32.Update(sum, castagnoli, b[commandHeader:])
}

// Decode reads a command of the log. ErrUnknownCommand for anything that this
// version does not understand to the last byte.
func Decode(b []byte) (Command, error) {
	c, err := decode(b)
	if err != nil {
		return Command{}, fmt.Errorf("%w: %w", ErrUnknownCommand, err)
	}
	return c, nil
}

func decode(b []byte) (Command, error) {
	if len(b) < commandHeader || len(b) > commandHeader+maxPayload {
		return Command{}, fmt.Errorf("%d bytes", len(b))
	}
	kind, version := Kind(b[0]), b[1]
	if got, want := commandSum(b), binary.BigEndian.Uint32(b[2:]); got != want {
		return Command{}, fmt.Errorf("checksum %08x, want %08x", got, want)
	}
	if version != commandVersion {
		return Command{}, fmt.Errorf("version %d of kind %d", version, kind)
	}
	var p payload
	if err := strictJSON(b[commandHeader:], &p); err != nil {
		return Command{}, err
	}
	if p.ReqID == "" || len(p.ReqID) > maxReqID {
		return Command{}, fmt.Errorf("request id of %d bytes", len(p.ReqID))
	}
	body, err := decodeBody(kind, p.Body)
	if err != nil {
		return Command{}, err
	}
	return Command{ReqID: p.ReqID, Time: time.UnixMilli(p.TimeMS).UTC(), Actor: p.Actor, Body: body}, nil
}

// decodeBody reads the body of a kind.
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
	}
	return nil, fmt.Errorf("kind %d", kind)
}

func bodyOf[B Body](raw []byte) (Body, error) {
	var b B
	if err := strictJSON(raw, &b); err != nil {
		return nil, fmt.Errorf("body of kind %d: %w", b.kind(), err)
	}
	return b, nil
}

// strictJSON decodes one JSON value and refuses what it does not know.
func strictJSON(raw []byte, into any) error {
	if bytes.Equal(bytes.TrimSpace(raw), []byte("null")) {
		return errors.New("null")
	}
	dec := json.NewDecoder(bytes.NewReader(raw))
	dec.DisallowUnknownFields()
	if err := dec.Decode(into); err != nil {
		return err
	}
	if _, err := dec.Token(); !errors.Is(err, io.EOF) {
		return errors.New("data after the end")
	}
	return nil
}
