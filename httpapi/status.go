package httpapi

import (
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Role is a node's role in its network.
type Role string

// The roles of a node. A node of a static network is its own authority.
const (
	RoleLeader   Role = "leader"
	RoleVoter    Role = "voter"
	RoleNonvoter Role = "nonvoter"
	RoleFollower Role = "follower"
	RoleClient   Role = "client"
	RoleStatic   Role = "static"
)

// Status is the response to GET /v1/status: the node's identity and state. Fields that do not apply
// to its kind of network are empty.
type Status struct {
	Version   string `json:"version"`
	NodeID    string `json:"node_id"`
	Name      string `json:"name"`
	NetworkID string `json:"network_id"`
	// NetworkGeneration grows with each restore, recovery or adoption. Only members report it, and only after the first.
	NetworkGeneration uint64   `json:"network_generation,omitempty"`
	Role              Role     `json:"role"`
	Leader            string   `json:"leader"` // name of the leader
	Index             uint64   `json:"index"`  // index of the node's copy of the table
	Ready             bool     `json:"ready"`
	Reason            string   `json:"reason"` // why it is not ready; empty if it is ready
	UptimeS           float64  `json:"uptime_s"`
	Insecure          bool     `json:"insecure"`           // the node listens beyond loopback without a network key
	Warnings          []string `json:"warnings,omitempty"` // human-readable sentences
	// Structures has the structure of the warnings.
	Structures Structures `json:"structures,omitempty"`

	Doors
	Tunnels []TunnelStatus `json:"tunnels,omitempty"` // one for each server of a node with network.tunnel

	Loading
	Pauses []Pause `json:"pauses,omitempty"`
	// MissedEvents counts the file events since the node started that are missing from its history.
	MissedEvents uint64 `json:"missed_events,omitempty"`
	// LocalRejections counts the requests and connections of other local users that the node has rejected.
	LocalRejections uint64 `json:"local_rejections,omitempty"`
	Disk            *Disk  `json:"disk,omitempty"` // of the data directory

	// FailingWebhooks counts the webhooks whose last notification failed. Warnings has the causes.
	FailingWebhooks int `json:"failing_webhooks,omitempty"`
	// Expectations has a result for each entry of the member's setting expect, in the order of that setting.
	Expectations []Expectation `json:"expectations,omitempty"`

	Standing
}

// Warn adds one of this node's warnings.
func (s *Status) Warn(warning message.Text) {
	s.Warnings = append(s.Warnings, s.Structures.Add(warning))
}

// Standing is the worst condition among a node's spools and its network membership.
type Standing struct {
	Status string          `json:"status,omitempty" schema:"Condition"`
	Why    string          `json:"why,omitempty"`    // why the status is not ok
	Remedy string          `json:"remedy,omitempty"` // what an operator can do
	Detail *message.Detail `json:"detail,omitempty"`
	Since  *time.Time      `json:"since,omitempty"` // when the status became waiting or stuck, in UTC
	// Code identifies the kind of problem, such as paused, stranded or dead-letters. The manual lists all codes.
	Code spool.Code `json:"reason_code,omitempty"`
	// Source is the kind of part that has the problem: node, outbox, inbox, queue, expect or fleet. It is omitted if the
	// status is ok.
	Source string `json:"source,omitempty"`
}

// Loading describes the state of a node's configuration.
type Loading struct {
	// Loaded is when the node last applied a configuration, at startup or by a reload.
	Loaded time.Time `json:"loaded,omitzero"`
	// NotReloaded explains why a later reload was rejected. It is empty if none was.
	NotReloaded string `json:"not_reloaded,omitempty"`
	// NeedsRestart lists the changed settings that take effect only after a restart.
	NeedsRestart []string `json:"needs_restart,omitempty"`
}

// CauseRestart is the cause in the detail of the problem that describes [Loading.NeedsRestart].
const CauseRestart = "restart"

// CauseOtherKey is the cause in the problem of a new member that has found only nodes with another network key.
const CauseOtherKey = "other-key"

// Reloaded is the response to POST /v1/reload. It lists the changed settings by their names in the
// configuration file. An invalid configuration changes nothing and returns a [Problem] that lists
// the errors.
type Reloaded struct {
	Changed []string `json:"changed"` // settings that are in effect now
	Restart []string `json:"restart"` // settings that take effect after a restart
	// Failed describes the outboxes and inboxes that do not run as configured. After the cause is
	// fixed, another reload is enough.
	Failed []string `json:"failed,omitempty"`
	// Warnings describes the settings that are valid but probably not intended.
	Warnings []string `json:"warnings,omitempty"`
	// Structures has the structure of the changes, failures and warnings. A subject of the kind outbox-dir or inbox-dir
	// identifies the outbox or inbox that a sentence is about.
	Structures Structures `json:"structures,omitempty"`
	// Lockout has the members, sites and tokens that depend on a network key that the key file no longer has.
	Lockout *KeyDependents `json:"lockout,omitempty"`
	// Cancelled is set if nothing was changed, because the request has asked to avoid that lockout.
	Cancelled bool `json:"cancelled,omitempty"`
	// KeptKeys is set if the node keeps that network key, because the request has not allowed the lockout. It is a
	// sentence with the remedy, which Warnings has too. The other changes were applied.
	KeptKeys string `json:"kept_keys,omitempty"`
}

// Disk is the space on a file system, as of a few seconds ago.
//
// A *Disk is nil if it is unknown.
type Disk struct {
	FreeBytes    int64 `json:"free_bytes"`
	SizeBytes    int64 `json:"size_bytes"`
	ReserveBytes int64 `json:"reserve_bytes,omitempty"` // with less free space, an inbox rejects files
}

// Doors describes how clients connect to a node that has a network key.
type Doors struct {
	// Keys has the ids of the network keys in effect, newest first. Sites omit it.
	Keys []string `json:"keys,omitempty"`
	// PlainClients are the clients that connected without encryption since the node started, most
	// recent first.
	PlainClients []PlainClient `json:"plain_clients,omitempty"`
	// PlainRequests counts the requests that arrived without encryption. Only a node with a network
	// key reports it.
	PlainRequests *uint64 `json:"plain_requests,omitempty"`
	// HTTPS is the operator's own certificate, for browsers and curl; nil without one.
	HTTPS *Certificate `json:"https,omitempty"`
}

// Certificate summarizes a TLS certificate.
type Certificate struct {
	Names   []string  `json:"names"` // DNS names and IP addresses
	Expires time.Time `json:"expires"`
}

// PlainClient is a client that connects without encryption.
type PlainClient struct {
	Address  string    `json:"address"`
	Requests uint64    `json:"requests"`
	Last     time.Time `json:"last"`
}
