package httpapi

import (
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Role says what a node is to its network.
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

// Status is the answer of GET /v1/status: who the node is and whether it
// serves. Fields that mean nothing in its kind of network are empty.
type Status struct {
	Version   string   `json:"version"`
	NodeID    string   `json:"node_id"`
	Name      string   `json:"name"`
	NetworkID string   `json:"network_id"`
	Role      Role     `json:"role"`
	Leader    string   `json:"leader"`
	Index     uint64   `json:"index"`
	Ready     bool     `json:"ready"`
	Reason    string   `json:"reason"` // why it is not ready, in words; empty when it is
	UptimeS   float64  `json:"uptime_s"`
	Insecure  bool     `json:"insecure"`           // listens off loopback without keys
	Warnings  []string `json:"warnings,omitempty"` // whole sentences for a person

	Doors

	Loading
	Pauses []Pause `json:"pauses,omitempty"`
	// MissedEvents counts what happened to files since the node started and is not in its history.
	MissedEvents uint64 `json:"missed_events,omitempty"`
	Disk         *Disk  `json:"disk,omitempty"` // of the data directory

	Standing
}

// Standing is how the worst of a node's spools and of its place in the network stands. The fields
// mean what they mean in a [Queue], with Why for the reason. A node of an older version says nothing here.
type Standing struct {
	Status string     `json:"status,omitempty"`
	Why    string     `json:"why,omitempty"`
	Remedy string     `json:"remedy,omitempty"`
	Since  *time.Time `json:"since,omitempty"`
}

// Loading says by which configuration a node runs.
type Loading struct {
	// Loaded is when the node took its configuration over last: at its start or by a reload.
	// NotReloaded says why a later one was not taken over; empty when there is none.
	Loaded      time.Time `json:"loaded,omitzero"`
	NotReloaded string    `json:"not_reloaded,omitempty"`
	// NeedsRestart names what of it waits for a restart, as [Reloaded] does.
	NeedsRestart []string `json:"needs_restart,omitempty"`
}

// Reloaded is the answer of POST /v1/reload: what differs in the configuration that the node has
// taken over, by the keys of its file. A configuration with a mistake changes nothing, and is a
// [Problem] with the Mistakes.
type Reloaded struct {
	Changed []string `json:"changed"` // holds now
	Restart []string `json:"restart"` // holds after the next start
	// Failed says in words which outboxes and inboxes do not run as they should. Once that is mended
	// another reload is enough.
	Failed []string `json:"failed,omitempty"`
}

// Disk is the room on a file system, as it was seen some seconds ago. It is nil where that is
// not known.
type Disk struct {
	FreeBytes    int64 `json:"free_bytes"`
	SizeBytes    int64 `json:"size_bytes"`
	ReserveBytes int64 `json:"reserve_bytes,omitempty"` // what is to stay free: with less, an inbox takes no files
}

// Doors is how others come in to a node with a network key.
type Doors struct {
	// PlainClients are who came without encryption since the node started, the latest first.
	PlainClients []PlainClient `json:"plain_clients,omitempty"`
	// PlainRequests counts their requests; nil without a network key.
	PlainRequests *uint64 `json:"plain_requests,omitempty"`
	// HTTPS is the operator's own certificate, for browsers and curl; nil without one.
	HTTPS *Certificate `json:"https,omitempty"`
}

// Certificate is what a certificate says.
type Certificate struct {
	Names   []string  `json:"names"` // and IP addresses
	Expires time.Time `json:"expires"`
}

// PlainClient is somebody who speaks without encryption.
type PlainClient struct {
	Address  string    `json:"address"`
	Requests uint64    `json:"requests"`
	Last     time.Time `json:"last"`
}

// The statuses of a node, an outbox, an inbox, a queue and a [Target].
const (
	StatusOK      = "ok"
	StatusWaiting = "waiting" // goes on by itself
	StatusStuck   = "stuck"   // somebody must act
)

// Spools is the answer of GET /v1/spools: every outbox and inbox of the node,
// in the order of its configuration.
type Spools struct {
	Spools []Spool `json:"spools"`
	// Nodes are all nodes of the network, and this one among them, for who asks for ?all.
	Nodes []NodeSpools `json:"nodes,omitempty"`
}

// Kind tells the two sorts of spool apart.
type Kind string

// The kinds of spool.
const (
	KindOutbox Kind = "outbox"
	KindInbox  Kind = "inbox"
)

// Spool is one outbox or inbox. All numbers are what is true now, taken from
// the spool itself, and count files unless the name says otherwise.
type Spool struct {
	Name string `json:"name"`
	Kind Kind   `json:"kind"`
	Path string `json:"path"`

	Queued   int     `json:"queued"`    // outbox: waiting, claimed or not; inbox: partial uploads kept
	InFlight int     `json:"in_flight"` // being sent, or being received
	Dead     int     `json:"dead"`
	OldestS  float64 `json:"oldest_s"` // age of the oldest queued file in seconds, 0 when none

	State    string    `json:"state,omitempty"`    // why it does not work, in words; empty when it does
	Targets  []Target  `json:"targets"`            // outbox: one per collector, sorted by id
	Waiting  []Waiting `json:"waiting,omitempty"`  // outbox: files that nobody is offered yet
	Rejected []Waiting `json:"rejected,omitempty"` // outbox: entries that will never be taken as they are
	Notes    []string  `json:"notes,omitempty"`    // fall-backs in force, e.g. that leases do not work here
	Disk     *Disk     `json:"disk,omitempty"`

	// Status is that of the worst of what it holds, with the reason and the remedy of that.
	// They mean what they mean in a [Queue]. A node of an older version says nothing here.
	Status string     `json:"status,omitempty"`
	Reason string     `json:"reason,omitempty"`
	Remedy string     `json:"remedy,omitempty"`
	Since  *time.Time `json:"since,omitempty"`

	Inbox  *InboxCounts  `json:"inbox,omitempty"`  // inbox only
	Outbox *OutboxCounts `json:"outbox,omitempty"` // outbox only
	Each   *EachCounts   `json:"each,omitempty"`   // inbox only
}

// The states of a target.
const (
	TargetOK       = "ok"       // the last attempt succeeded, or none was made
	TargetBackoff  = "backoff"  // waits after a failure; Reason says which
	TargetDraining = "draining" // takes nothing new
	TargetPaused   = "paused"   // gets nothing: somebody wants it so
	TargetGone     = "gone"     // no longer in the table, with files that wait for it
)

// Target is what one outbox has for one collector.
type Target struct {
	Collector string  `json:"collector"`
	Cluster   string  `json:"cluster,omitempty"`
	Queued    int     `json:"queued"`
	InFlight  int     `json:"in_flight"`
	OldestS   float64 `json:"oldest_s"`
	State     string  `json:"state"`
	Reason    string  `json:"reason"` // in words; empty when State is ok
	// Status, Remedy and Since mean what they mean in a [Queue].
	Status string     `json:"status,omitempty"`
	Remedy string     `json:"remedy,omitempty"`
	Since  *time.Time `json:"since,omitempty"`
	// Delivered counts the files that the collector has acknowledged to this outbox since the
	// node started, and DeliveredBytes their bytes.
	Delivered      uint64 `json:"delivered,omitempty"`
	DeliveredBytes uint64 `json:"delivered_bytes,omitempty"`
	// Limit is how many requests may be under way to the collector at a time. It
	// finds itself, between 1 and max_conn.
	Limit int `json:"limit,omitempty"`
	// AtLeastOnce is set for a collector of the original: it knows no ids, so
	// a file whose answer was lost may be published twice there.
	AtLeastOnce bool `json:"at_least_once,omitempty"`
}

// Waiting counts files that stay for one reason.
type Waiting struct {
	Reason string `json:"reason"` // in words
	Files  int    `json:"files"`
	Sample string `json:"sample,omitempty"` // the name of one of them
	// Status and Remedy mean what they mean in a [Queue]. Files that the filter is to leave
	// are ok, and so are those that are being written.
	Status string     `json:"status,omitempty"`
	Remedy string     `json:"remedy,omitempty"`
	Since  *time.Time `json:"since,omitempty"` // UTC; when the first of them changed last
}

// OutboxCounts are an outbox's totals since its node started.
type OutboxCounts struct {
	SetAside uint64            `json:"set_aside"`          // files that became dead letters
	Failures map[string]uint64 `json:"failures,omitempty"` // attempts at a file that failed, by code
	// PossibleDuplicates counts deliveries that were flagged as possible duplicates.
	PossibleDuplicates uint64 `json:"possible_duplicates,omitempty"`
	// HeldByRate is set while files would go faster without the rate of the configuration.
	HeldByRate bool `json:"held_by_rate,omitempty"`
	// Swept are the files that were removed from the archive since they were there for long enough.
	Swept uint64        `json:"swept,omitempty"`
	Times DeliveryTimes `json:"-"`
}

// deliveryBounds are the upper bounds of DeliveryTimes, in seconds.
var deliveryBounds = [...]float64{.01, .1, .5, 1, 5, 15, 60, 5 * 60, 15 * 60, 3600, 4 * 3600, 24 * 3600}

// DeliveryTimes count files by the time from their claim to their receipt.
type DeliveryTimes struct {
	files [len(deliveryBounds) + 1]uint64 // each under its bound; the last are beyond all
	sum   float64                         // in seconds
}

// Add counts a file. The clock may have been set back meanwhile.
func (t *DeliveryTimes) Add(took time.Duration) {
	s := max(0, took.Seconds())
	i, _ := slices.BinarySearch(deliveryBounds[:], s)
	t.files[i]++
	t.sum += s
}

// Join adds what another has counted.
func (t *DeliveryTimes) Join(other DeliveryTimes) {
	for i, n := range other.files {
		t.files[i] += n
	}
	t.sum += other.sum
}

// InboxCounts are an inbox's totals since its node started.
type InboxCounts struct {
	Collector  string `json:"collector"`
	Cluster    string `json:"cluster"`
	Address    string `json:"address"` // host:port it listens on
	Published  uint64 `json:"published"`
	Renamed    uint64 `json:"renamed"`    // published under another name, since theirs was taken
	Duplicates uint64 `json:"duplicates"` // answered with an earlier receipt
	// SyncFailures counts failed syncs. Files that they cost were not acknowledged.
	SyncFailures uint64 `json:"sync_failures"`
	// RefusedConns counts connections turned away by the limits of the listener.
	RefusedConns uint64 `json:"refused_connections"`
	// LastFile is when a file was published last; while there was none, when the inbox was new.
	LastFile *time.Time `json:"last_file,omitempty"`
	Unread   *Unread    `json:"unread,omitempty"` // nil where that is not known
}

// Unread are the files in an inbox that nobody has taken yet, as they were some seconds ago, or of
// a hundred thousand and more a minute ago.
type Unread struct {
	Files  int        `json:"files"`
	Oldest *time.Time `json:"oldest,omitempty"` // when the first of them came; nil when there is none
}

// EachCounts are the files of an inbox that 'bucket-relay each' took and that somebody has to act
// for, as of some seconds ago.
type EachCounts struct {
	Dead int `json:"dead"` // set aside, since the command can't handle them
	Left int `json:"left"` // wait for their next try while no 'each' runs
	// Leftovers counts the directories with files that commands left beside their input, up to 10,000.
	Leftovers int `json:"leftovers,omitempty"`
	// Blocked says why the running 'each' makes no progress, and Remedy what to do. Both are usually empty.
	Blocked string `json:"blocked,omitempty"`
	Remedy  string `json:"remedy,omitempty"`
	// Unreadable says why the node can't count or list them; empty when it can.
	Unreadable string `json:"unreadable,omitempty"`
}

// healthz says that the process serves requests, and nothing more.
func healthz(w http.ResponseWriter, _ *http.Request) error {
	return writeText(w, http.StatusOK, "ok")
}

// readyz is 200 when the node does its work and its network has a leader, otherwise
// 503 with the reason in words. With the parameter noleader, as rqlite calls it, the
// work is enough.
func (a *admin) readyz(w http.ResponseWriter, r *http.Request) error {
	st := a.cfg.Node.Status()
	if r.URL.Query().Has("noleader") {
		st.Reason = a.cfg.Node.Blocked()
		st.Ready = st.Reason == ""
	}
	if !st.Ready {
		if a.cfg.Authorize.Check(r, RightRead, "") != nil {
			st.Reason = "not ready; whoever shows a token is told why" // it names collectors, directories and other nodes
		}
		return writeText(w, http.StatusServiceUnavailable, st.Reason)
	}
	return writeText(w, http.StatusOK, "ready")
}

func (a *admin) metrics() apiFunc {
	h := promhttp.HandlerFor(a.cfg.Registry, promhttp.HandlerOpts{
		MaxRequestsInFlight: 4, // a scrape walks every queue
	})
	return func(w http.ResponseWriter, r *http.Request) error {
		h.ServeHTTP(w, r)
		return nil
	}
}

func (a *admin) status(w http.ResponseWriter, _ *http.Request) error {
	return writeJSON(w, a.cfg.Node.Status())
}

func (a *admin) spools(w http.ResponseWriter, r *http.Request) error {
	q, err := query(r)
	if err != nil {
		return err
	}
	ofAll, err := flagQuery(q, "all")
	if err != nil {
		return err
	}
	all := a.cfg.Node.Spools()
	all.Spools = withLists(all.Spools)
	if ofAll && a.cfg.Overview != nil {
		all.Nodes = a.cfg.Overview.SpoolsOfAll(r.Context())
		for i := range all.Nodes {
			all.Nodes[i].Spools = withLists(all.Nodes[i].Spools)
		}
	}
	return writeJSON(w, all)
}

// withLists returns spools that have no null for a list.
func withLists(spools []Spool) []Spool {
	out := append([]Spool{}, spools...)
	for i := range out {
		if out[i].Targets == nil {
			out[i].Targets = []Target{}
		}
	}
	return out
}
