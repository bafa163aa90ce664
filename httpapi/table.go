package httpapi

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// Clusters is the response to GET /v1/clusters: this node's copy of the table.
type Clusters struct {
	// Index is repeated in the Relay-Index header. A caller passes it to wait for the next change.
	Index uint64 `json:"index"`
	// NetworkID identifies the network, because a different node may now respond at the same address.
	// It is empty in a static network and for a node that is in no network.
	NetworkID string             `json:"network_id,omitempty"`
	Clusters  map[string]Cluster `json:"clusters"`
	Revoked   []string           `json:"revoked,omitempty"` // ids of revoked tokens, sorted
	// Grants has the rights of sites, sorted by token id. Only members get all of them. A site gets those of the
	// senders that it must reject, and its own while its token is out of date.
	Grants    []fsm.Grant `json:"grants,omitempty"`
	HasLeader *bool       `json:"has_leader,omitempty"` // whether the node knows a leader; omitted in a static network
	Keys      []string    `json:"keys,omitempty"`       // public names of a member's network keys, the active one first
	// Members has the addresses at which sites can reach the members, sorted by name. It is omitted without a network key.
	Members []MemberAddresses `json:"members,omitempty"`
	Absents uint64            `json:"-"` // distinguishes tables with the same index; see MarkAbsent
}

// Cluster is one cluster of the table.
type Cluster struct {
	Mode fsm.Mode `json:"mode"`
	// Key is a regular expression for the file name, in mode key. Its first group is the routing key.
	Key string `json:"key,omitempty"`
	// FailoverAfter is always a duration. The value 167h59m59.999s
	// means never, and 30s means the default: never for an inbox without `processed`.
	FailoverAfter string             `json:"failover_after,omitempty" example:"30s"`
	Collectors    []ClusterCollector `json:"collectors"` // sorted by id, never null
	// Partial is set if the list has only the collectors of one site, whose token may not send to the
	// cluster. Files must not be routed by such a list.
	Partial bool `json:"partial,omitempty"`
	// InvitesWorkers is set if the cluster has an invitation for workers, so that it may be without collectors.
	InvitesWorkers bool `json:"invites_workers,omitempty"`
}

// ClusterCollector is one collector of a cluster.
type ClusterCollector struct {
	ID   string `json:"id"`
	Node string `json:"node"` // id of the node that runs the collector; empty if no node does
	// NodeName is omitted if it is unknown. A client node, or a token without the scope read, gets it only for the
	// collectors that it may send to.
	NodeName string    `json:"node_name,omitempty"`
	Address  string    `json:"address"`
	Port     int       `json:"port"`
	State    fsm.State `json:"state"`
	Alive    bool      `json:"alive"` // a hint from gossip; true if no hint is available
	// External is set for a collector that no member of the network runs.
	External bool `json:"external,omitempty"`
	// AbsentSince is the time, in UTC, of the last heartbeat of an external collector that has
	// missed three heartbeats. It is omitted for other collectors. Files for an absent collector
	// wait.
	AbsentSince time.Time `json:"absent_since,omitzero"`
}

// IsReservation is like [fsm.Collector.IsReservation].
func (m ClusterCollector) IsReservation() bool { return fsm.InvitationOf(m.Node) != "" }

// Failover returns the cluster's failover_after for display. It is empty in mode all, where the
// setting has no effect.
func (c Cluster) Failover() string {
	switch {
	case c.Mode == fsm.ModeAll:
		return ""
	case c.FailoverAfter == fsm.FailoverNever.String():
		return fsm.NeverText
	}
	return c.FailoverAfter
}

// NewClusters converts a table to its wire format. alive reports whether a collector's node is
// reachable. If alive is nil, all collectors count as alive.
func NewClusters(table fsm.Table, alive func(fsm.Collector) bool) Clusters {
	out := Clusters{Index: table.Index, Clusters: make(map[string]Cluster, len(table.Clusters)), Revoked: table.Revoked, Grants: table.Grants}
	table.Grants = slices.DeleteFunc(slices.Clone(table.Grants), func(g fsm.Grant) bool { return !g.IsForWorkers() }) // for speed
	for name, c := range table.Clusters {
		c.InvitesWorkers = table.InvitesWorkers(name)
		out.Clusters[string(name)] = newCluster(c, alive)
	}
	return out
}

// MarkAbsent marks external collectors as absent and not alive. The map "since" holds the time of
// each absent collector's last heartbeat. The argument "version" must change whenever that map
// changes. Absence does not change the table's index, so cached responses need the version to
// detect it.
func (c *Clusters) MarkAbsent(since map[fsm.CollectorID]time.Time, version uint64) {
	c.Absents = version
	if len(since) == 0 {
		return
	}
	for _, cluster := range c.Clusters {
		for i, m := range cluster.Collectors {
			if at, absent := since[fsm.CollectorID(m.ID)]; absent {
				cluster.Collectors[i].AbsentSince = at.UTC()
				cluster.Collectors[i].Alive = false
			}
		}
	}
}

// Absent returns the collectors that MarkAbsent marked, with the times of their last heartbeats.
func (c Clusters) Absent() map[fsm.CollectorID]time.Time {
	since := map[fsm.CollectorID]time.Time{}
	for _, cluster := range c.Clusters {
		for _, m := range cluster.Collectors {
			if !m.AbsentSince.IsZero() {
				since[fsm.CollectorID(m.ID)] = m.AbsentSince
			}
		}
	}
	return since
}

func newCluster(c fsm.Cluster, alive func(fsm.Collector) bool) Cluster {
	out := Cluster{
		Mode:           c.Mode,
		Partial:        c.Partial,
		InvitesWorkers: c.InvitesWorkers,
		Collectors:     make([]ClusterCollector, 0, len(c.Collectors)),
	}
	if out.Mode == "" {
		out.Mode = fsm.ModeAll
	}
	if c.Key != nil {
		out.Key = c.Key.String()
	}
	if c.FailoverAfter > 0 {
		out.FailoverAfter = c.FailoverAfter.String()
	}
	for _, m := range c.Collectors {
		state := m.State
		if state == "" {
			state = fsm.StateActive
		}
		out.Collectors = append(out.Collectors, ClusterCollector{
			ID:       string(m.ID),
			Node:     m.Node,
			Address:  m.Address,
			Port:     m.Port,
			State:    state,
			Alive:    alive == nil || alive(m),
			External: m.External,
		})
	}
	return out
}

// ErrBadTable is returned when a received table is invalid.
var ErrBadTable = errors.New("invalid table")

const (
	// MaxKeyPatternBytes limits a cluster's routing key expression, and maxKeyExprs the sum of all distinct
	// expressions. A compiled expression takes a thousand times as much memory.
	MaxKeyPatternBytes = 1000
	maxKeyExprs        = 128 << 10
)

// Table converts a response back to a table. It validates the response as untrusted input and
// returns ErrBadTable if it is invalid.
func (c Clusters) Table() (fsm.Table, error) {
	read := tableReader{seen: map[fsm.CollectorID]bool{}, keys: map[string]*regexp.Regexp{}}
	t := fsm.Table{Index: c.Index, Clusters: make(map[fsm.ClusterName]fsm.Cluster, len(c.Clusters)), Revoked: c.Revoked, Grants: c.Grants}
	if err := errors.Join(fsm.CheckRevoked(c.Revoked), fsm.CheckGrants(c.Grants)); err != nil {
		return fsm.Table{}, fmt.Errorf("%w: %w", ErrBadTable, err)
	}
	for name, cluster := range c.Clusters {
		out, err := read.cluster(fsm.ClusterName(name), cluster)
		if err != nil {
			return fsm.Table{}, fmt.Errorf("%w: cluster %.100q: %w", ErrBadTable, name, err)
		}
		t.Clusters[out.Name] = out
	}
	return t, nil
}

// tableReader holds the validation state that the clusters of one table share.
type tableReader struct {
	seen     map[fsm.CollectorID]bool
	keys     map[string]*regexp.Regexp
	keyBytes int
}

func (r *tableReader) cluster(name fsm.ClusterName, c Cluster) (fsm.Cluster, error) {
	out := fsm.Cluster{Name: name, Mode: c.Mode, FailoverAfter: fsm.DefaultFailoverAfter, Partial: c.Partial, InvitesWorkers: c.InvitesWorkers}
	if err := fsm.CheckIdent(string(name)); err != nil {
		return out, err
	}
	if err := r.mode(&out, c); err != nil {
		return out, err
	}
	if c.FailoverAfter != "" {
		d, err := time.ParseDuration(c.FailoverAfter)
		if err != nil || d <= 0 {
			return out, fmt.Errorf("invalid failover_after %.40q", c.FailoverAfter)
		}
		out.FailoverAfter = d
	}
	for _, m := range c.Collectors {
		col, err := m.collector(name)
		if err != nil {
			return out, fmt.Errorf("inbox %.100q: %w", m.ID, err)
		}
		if r.seen[col.ID] {
			return out, fmt.Errorf("inbox %s is listed twice", col.ID)
		}
		r.seen[col.ID] = true
		out.Collectors = append(out.Collectors, col)
	}
	fsm.SortCollectors(out.Collectors)
	return out, nil
}

func (r *tableReader) mode(out *fsm.Cluster, c Cluster) (err error) {
	switch c.Mode {
	case "":
		out.Mode = fsm.ModeAll
	case fsm.ModeAll, fsm.ModeOne:
	case fsm.ModeKey:
		if c.Key == "" {
			return errors.New("mode key has no routing key pattern")
		}
	default:
		return fmt.Errorf("unknown mode %.40q", c.Mode)
	}
	if c.Key != "" {
		out.Key, err = r.key(c.Key)
	}
	return err
}

func (r *tableReader) key(expr string) (*regexp.Regexp, error) {
	if re, known := r.keys[expr]; known {
		return re, nil
	}
	r.keyBytes += len(expr)
	if len(expr) > MaxKeyPatternBytes || r.keyBytes > maxKeyExprs {
		return nil, fmt.Errorf("routing key pattern of %d bytes exceeds a limit (%d bytes per pattern, %d per table)", len(expr), MaxKeyPatternBytes, maxKeyExprs)
	}
	re, err := regexp.Compile(expr)
	if err != nil {
		return nil, fmt.Errorf("routing key pattern: %w", err)
	}
	r.keys[expr] = re
	return re, nil
}

func (m ClusterCollector) collector(cluster fsm.ClusterName) (fsm.Collector, error) {
	out := fsm.Collector{
		ID:       fsm.CollectorID(m.ID),
		Cluster:  cluster,
		Node:     m.Node,
		Address:  m.Address,
		Port:     m.Port,
		State:    m.State,
		External: m.External,
		Token:    fsm.InvitationOf(m.Node),
	}
	if err := fsm.CheckIdent(m.ID); err != nil {
		return out, err
	}
	if m.Node != "" {
		if err := fsm.CheckIdent(m.Node); err != nil {
			return out, err
		}
	}
	if out.State == "" {
		out.State = fsm.StateActive
	}
	switch {
	case !isHost(m.Address):
		return out, fmt.Errorf("invalid address %.100q", m.Address)
	case m.Port < 1 || m.Port > 65535:
		return out, fmt.Errorf("invalid port %d", m.Port)
	case out.State != fsm.StateActive && out.State != fsm.StateDraining:
		return out, fmt.Errorf("unknown state %.40q", m.State)
	}
	return out, nil
}

var hostForm = sync.OnceValue(func() *regexp.Regexp { // compiled on first use, to keep the start of a command short
	return regexp.MustCompile(`^[A-Za-z0-9_:.%-]{1,253}$`)
})

// isHost reports whether s could be an IP address or a host name. It is less strict than CheckHost,
// because one address that an earlier release has stored would otherwise invalidate the whole table.
func isHost(s string) bool { return hostForm().MatchString(s) }

// FindCollector returns the collector with the given id, and the name of its cluster.
func (c Clusters) FindCollector(id string) (cluster string, found ClusterCollector, listed bool) {
	for name, cl := range c.Clusters {
		if i := slices.IndexFunc(cl.Collectors, func(m ClusterCollector) bool { return m.ID == id }); i >= 0 {
			return name, cl.Collectors[i], true
		}
	}
	return "", ClusterCollector{}, false
}

// AnyCluster stands for the cluster in the path of a collector, if the collector's name or id is enough to select it.
const AnyCluster = "-"

// NamedCollector is the response to GET /v1/clusters/{name}/collectors/{id}.
type NamedCollector struct {
	ClusterCollector
	Cluster string `json:"cluster"`
	// CollectorName is the cluster and the node, such as `prices on shop-4`. It is omitted if the node's name is unknown.
	CollectorName string `json:"collector_name,omitempty"`
}

// Label returns the name of the collector as commands print it, or else its id.
func (c NamedCollector) Label() string { return cmp.Or(ShortName(c.CollectorName), c.ID) }

// Queue returns the name of the queues that hold files for the collector.
func (c NamedCollector) Queue() string { return QueueName(c.Cluster, c.ID) }

// NamedCollector returns the collector with an id, and reports whether the table has it.
func (c Clusters) NamedCollector(id string) (NamedCollector, bool) {
	cluster, one, listed := c.FindCollector(id)
	return NamedCollector{one, cluster, c.CollectorNames(nil).Name(id)}, listed
}
