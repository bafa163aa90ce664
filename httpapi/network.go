package httpapi

import "time"

// Members is the response to GET /v1/members.
type Members struct {
	Members []Member  `json:"members"`           // sorted by name
	Refused []Refusal `json:"refused,omitempty"` // nodes that were not admitted, with reasons
	// Sites are the client nodes, sorted by name. Only the response of the admin API has them.
	Sites []Site `json:"sites,omitempty"`
}

// Member is one node of the network as gossip sees it.
type Member struct {
	NodeID  string `json:"node_id"`
	Name    string `json:"name"`
	Address string `json:"address"` // gossip address
	HTTP    string `json:"http"`    // address of the admin API
	Raft    string `json:"raft"`    // raft address
	State   string `json:"state"`   // alive, suspect, failed or left
	Role    Role   `json:"role"`
	Leader  bool   `json:"leader"`
	// Generation counts the starts of the node. It is unrelated to the generation of the network.
	Generation uint64 `json:"generation,omitempty"`
	// Reason explains why the node does not have its intended role yet, or describes a problem with
	// its gossip.
	Reason string `json:"reason,omitempty"`
	// Keys are the public names of the node's network keys, the active one first. A node without a
	// network key does not encrypt.
	Keys []string `json:"keys,omitempty"`
	// SiteAddresses has the URLs in the member's setting site_addresses.
	SiteAddresses []string `json:"site_addresses,omitempty"`
}

// Health is the response to GET /v1/health.
type Health struct {
	Healthy bool   `json:"healthy"` // there is a leader, every node is alive, and no alarm is about the members
	Leader  string `json:"leader"`  // name of the leader; empty if there is none
	Voters  int    `json:"voters"`
	// FailureTolerance is how many more voters may fail before the network loses its quorum. Files
	// continue to flow without a quorum.
	FailureTolerance int          `json:"failure_tolerance"`
	Index            uint64       `json:"index"` // index of the table
	Nodes            []NodeHealth `json:"nodes"` // sorted by name
	Warnings         []string     `json:"warnings,omitempty"`
	// DependentSites has the sites that the loss of one member would cut off, whatever FailureTolerance is.
	DependentSites []DependentSites `json:"dependent_sites,omitempty"`
	// Problems is the responding member's list of problems.
	Problems []ListedProblem `json:"problems,omitzero"`
}

// NodeHealth is the health of one node.
type NodeHealth struct {
	NodeID        string   `json:"node_id"`
	Name          string   `json:"name"`
	State         string   `json:"state"` // according to gossip
	Alive         bool     `json:"alive"`
	Voter         bool     `json:"voter"`
	Leader        bool     `json:"leader"`
	Role          Role     `json:"role"`
	LastContactMS *float64 `json:"last_contact_ms"` // time since the node's last response to the leader; null if it is not a raft peer
	Lag           *uint64  `json:"lag"`             // unacknowledged log entries; null if it is not a raft peer
	Reason        string   `json:"reason,omitempty"`
}

// Refusal describes a node that was not admitted to the network.
type Refusal struct {
	Name    string    `json:"name"`
	NodeID  string    `json:"node_id"`
	Address string    `json:"address"`
	Reason  string    `json:"reason"`
	At      time.Time `json:"at"`
}

// Transfer is the body of POST /v1/leader/transfer.
type Transfer struct {
	To string `json:"to,omitempty"` // name or id of a node; empty for the best candidate
}

// Probe is the body of POST /v1/internal/bootstrap-check, with which a node proposes to bootstrap a
// network.
type Probe struct {
	From    string   `json:"from"` // id of the proposing node
	Name    string   `json:"name"`
	Expect  int      `json:"expect"`
	Members []string `json:"members"` // ids of the proposed members
	Version int      `json:"version"`
}

// ProbeAnswer is the response to a [Probe]. With OK, the node promises not to take part in another
// bootstrap for a while.
type ProbeAnswer struct {
	OK        bool     `json:"ok"`
	HasState  bool     `json:"has_state"`
	NetworkID string   `json:"network_id,omitempty"`
	Expect    int      `json:"expect"`
	Members   []string `json:"members"`
	Reason    string   `json:"reason,omitempty"`
}

// NetworkNumbers holds the values of the network metrics.
type NetworkNumbers struct {
	// Client is set at a client node. Only HasLeader is valid then, as reported by the node's
	// server.
	Client  bool
	Members map[string]int // nodes by state: alive, suspect, failed, left
	Sites   []Site
	Voters  int
	// Invitations has the expiry of each pool's last invitation for workers.
	Invitations map[string]time.Time
	// FailureTolerance is how many more voters may fail. Only the leader knows it; on other nodes
	// it is negative.
	FailureTolerance int
	Leader           bool   // this node is the leader
	HasLeader        bool   // this node is the leader or knows the leader
	TableIndex       uint64 // index of this node's copy of the table
	// Raft is set if the node is a raft peer. Applied and Committed are valid only then.
	Raft      bool
	Applied   uint64 // index of the last log entry applied
	Committed uint64 // index of the last one known to be committed
}

// GenerationNotice is the body and the response of POST /v1/internal/generation. With it, members that are not connected
// report to each other to which generation of their network they belong.
type GenerationNotice struct {
	NodeID     string `json:"node_id"`
	Name       string `json:"name"`
	NetworkID  string `json:"network_id"` // empty until the node has a network
	Generation uint64 `json:"generation"` // 0 until the first restore, recovery or adoption
	HasLog     bool   `json:"has_log"`    // the member has a raft log
	HTTP       string `json:"http"`       // address of the admin API; empty while the member is outside gossip
	Gossip     string `json:"gossip"`     // likewise
	// Newer is set if the member has met a newer generation, and waits for its operator.
	Newer *NewerGeneration `json:"newer,omitempty"`
}

// NewerGeneration names a member of a newer generation.
type NewerGeneration struct {
	Generation uint64 `json:"generation"`
	Member     string `json:"member"` // name
	HTTP       string `json:"http"`   // address of its admin API
}

// RejoinRequest is the body of POST /v1/rejoin.
type RejoinRequest struct {
	DryRun bool `json:"dry_run,omitempty"` // only compare the tables
}

// Rejoined is the response to POST /v1/rejoin.
type Rejoined struct {
	Name   string `json:"name"`   // of the member that rejoins
	Member string `json:"member"` // name of the member whose generation it joins
	// Revoked names the sites and tokens that this member's table has revoked. The newer generation rejects them too.
	Revoked []string `json:"revoked"`
	// Dropped describes everything else that only this member's table has, with the way to repeat it.
	Dropped []string `json:"dropped"`
	DryRun  bool     `json:"dry_run,omitempty"`
}

// Backup describes the content of a backup that was completely written. It has no secret.
type Backup struct {
	Saved     time.Time `json:"saved"`
	NetworkID string    `json:"network_id"`
	Index     uint64    `json:"index"` // raft index of the last command in its snapshot
	// Digests has a SHA-256 for each kind of state that a restore would set back, such as tokens.
	Digests map[string]string `json:"digests"`
}
