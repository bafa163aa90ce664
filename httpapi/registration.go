package httpapi

import (
	"net/netip"
	"regexp"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// Registration is the body of PUT /v1/clusters/{name}/collectors/{id}.
type Registration struct {
	Node    string `json:"node" required:"false"` // id of the collector's node; required unless External is set
	Address string `json:"address"`               // IP address or DNS name that uploaders dial
	Port    int    `json:"port,omitempty"`        // without it, the network assigns a port
	// SkipPorts lists ports that must not be assigned. It applies only without Port.
	SkipPorts []int `json:"skip_ports,omitempty"`
	// PortStart is the first port to consider. Without it, the network decides.
	PortStart int `json:"port_start,omitempty"`
	// External is set by a node that is not a member. The collector counts as absent after it
	// misses three heartbeats, which are repeated registrations. With a heartbeat of 24h or none,
	// it counts as absent when its address has not responded for a day.
	External  bool   `json:"external,omitempty"`
	Heartbeat string `json:"heartbeat,omitempty" example:"10s"` // interval between registrations if External is set
	// Worker creates the cluster in mode one if it does not exist. It is not stored.
	Worker bool `json:"worker,omitempty"`
	// Token is the id of the caller's token. A node sets it when it forwards the request.
	Token string `json:"token,omitempty"`
}

// Registered is the response to a registration: the collector's id and port.
type Registered struct {
	ID    string `json:"id"`
	Port  int    `json:"port"`
	Index uint64 `json:"index,omitempty"` // index of the first table that includes the registration
}

const maxSkipPorts = 1000

// The range of the interval between heartbeats.
const (
	MinHeartbeat = time.Second
	MaxHeartbeat = 24 * time.Hour
)

// Check validates a registration without consulting the table. Errors wrap ErrInvalid.
func (r Registration) Check() error {
	if err := CheckHost(r.Address); err != nil {
		return err
	}
	if r.Node != "" {
		if err := fsm.CheckIdent(r.Node); err != nil {
			return Problemf(ErrInvalid, "node %v", err)
		}
	}
	switch {
	case r.Node == "" && !r.External:
		return Problemf(ErrInvalid, "node is required unless external is set")
	case r.Port < 0 || r.Port > 65535:
		return Problemf(ErrInvalid, "port %d: want 1 to 65535, or omit it to have a port assigned", r.Port)
	case r.PortStart < 0 || r.PortStart > 65535:
		return Problemf(ErrInvalid, "port_start %d: want 1 to 65535, or omit it", r.PortStart)
	case len(r.SkipPorts) > maxSkipPorts:
		return Problemf(ErrInvalid, "skip_ports has %d ports: want at most %d", len(r.SkipPorts), maxSkipPorts)
	case r.External != (r.Heartbeat != ""):
		return Problemf(ErrInvalid, "external and heartbeat must be set together")
	}
	if r.External {
		every, err := time.ParseDuration(r.Heartbeat)
		if err != nil || every < MinHeartbeat || every > MaxHeartbeat {
			return Problemf(ErrInvalid, "heartbeat %.40q: want a duration from %v to %v", r.Heartbeat, MinHeartbeat, MaxHeartbeat)
		}
	}
	return nil
}

// CheckHost returns an error unless uploaders can dial s. It must be a DNS name or an IP address
// that is not unspecified, multicast or scoped to a zone.
func CheckHost(s string) error {
	ip, err := netip.ParseAddr(s)
	switch {
	case err == nil && (ip.IsUnspecified() || ip.IsMulticast() || ip.Zone() != ""):
		return Problemf(ErrInvalid, "address %.100q cannot be used by other hosts: want the address at which senders reach the inbox", s)
	case err == nil, isDNSName(s):
		return nil
	}
	return Problemf(ErrInvalid, "address %.100q: want an IP address or a DNS name, without a port", s)
}

// maxHost bounds an address in bytes, as DNS does.
const maxHost = 253

var labelForm = regexp.MustCompile(`^[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?$`)

// isDNSName reports whether s is a well-formed DNS name. A name cannot end in a numeric label (RFC
// 3696 2), so digits and dots alone are a mistyped IP address.
func isDNSName(s string) bool {
	if len(s) > maxHost {
		return false
	}
	last := ""
	for label := range strings.SplitSeq(strings.TrimSuffix(s, "."), ".") {
		if !labelForm.MatchString(label) {
			return false
		}
		last = label
	}
	return strings.Trim(last, "0123456789") != ""
}

// ClusterChange is the body of PUT /v1/clusters/{name}. An omitted field keeps its value. The result
// of a GET for the cluster is accepted too.
type ClusterChange struct {
	Mode fsm.Mode `json:"mode,omitempty"`
	// in mode key, the regular expression that extracts the routing key
	Key string `json:"key,omitempty"`
	// a duration of at most 7 days, or `never`; `30s` is the default, which is `never` for an inbox without `processed`
	FailoverAfter string             `json:"failover_after,omitempty" example:"30s"`
	Collectors    []ClusterCollector `json:"collectors,omitempty"` // read-only; if present, it must match the table
	Backlog       *ClusterBacklog    `json:"backlog,omitempty"`    // ignored

	InvitesWorkers bool `json:"invites_workers,omitempty"` // ignored
	Partial        bool `json:"partial,omitempty"`         // ignored
}

// CollectorChange is the body of PUT /v1/clusters/{name}/collectors/{id}. A [ClusterCollector] from
// the table is accepted too.
type CollectorChange struct {
	Registration

	ID          string    `json:"id,omitempty"`          // if present, it must match the path
	State       fsm.State `json:"state,omitempty"`       // if present, it must match the table
	Alive       bool      `json:"alive,omitempty"`       // ignored
	AbsentSince time.Time `json:"absent_since,omitzero"` // ignored

	Cluster       string `json:"cluster,omitempty"`        // if present, it must match the path
	NodeName      string `json:"node_name,omitempty"`      // ignored
	CollectorName string `json:"collector_name,omitempty"` // ignored
}
