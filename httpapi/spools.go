package httpapi

import (
	"cmp"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Spools is the response to GET /v1/spools: every outbox and inbox of the node, in configuration
// order.
type Spools struct {
	Spools []Spool `json:"spools"`
	// Nodes lists all nodes of the network, including this one. It is set only with ?all.
	Nodes []NodeSpools `json:"nodes,omitempty"`
}

// Kind distinguishes outboxes from inboxes.
type Kind string

// The kinds of spool.
const (
	KindOutbox Kind = "outbox"
	KindInbox  Kind = "inbox"
)

// Spool is the state of one outbox or inbox. The numbers are current values from the spool itself,
// and count files unless the name says otherwise.
type Spool struct {
	Name string `json:"name"`
	Kind Kind   `json:"kind"` // outbox or inbox
	Path string `json:"path"`
	// Closed is set for a directory that is no longer an outbox, and has files. Queued counts them, up to 10,000.
	Closed bool `json:"closed,omitempty"`
	// Options has the settings that differ from their defaults, such as rate=2MB/s. It omits the id, address and port of an inbox.
	Options []string `json:"options,omitempty"`
	// Clusters has the clusters that the rules of an outbox name.
	Clusters []string `json:"clusters,omitempty"`

	Queued   int     `json:"queued"`    // outbox: files that wait, claimed or not; inbox: partial uploads
	InFlight int     `json:"in_flight"` // being sent, or being received
	Dead     int     `json:"dead"`      // dead letters
	OldestS  float64 `json:"oldest_s"`  // age of the oldest queued file in seconds, 0 when none
	// Retained counts the files of an outbox that are delivered and not processed. A file that several collectors
	// of a cluster have received counts once.
	Retained Retained `json:"retained,omitzero"`
	// Stages has the jobs of an open outbox for each cluster that its rules can select or that it has files for.
	Stages []Stage `json:"stages,omitempty"`
	// FailedAt counts the failed jobs of an outbox by the cluster at which they have failed, which may be a later stage.
	FailedAt map[string]int `json:"failed_at,omitempty"`

	State    string    `json:"state,omitempty"`    // why the spool does not work; empty if it works
	Targets  []Target  `json:"targets"`            // outbox: one per collector, sorted by name or else by id
	Pools    []Queue   `json:"pools,omitempty"`    // outbox: the queues with files that wait for any collector of a cluster
	Waiting  []Waiting `json:"waiting,omitempty"`  // outbox: files not yet offered to any collector
	Rejected []Waiting `json:"rejected,omitempty"` // outbox: entries that cannot be claimed as they are
	Account  *Account  `json:"account,omitempty"`  // outbox: what has become of its entries; omitted unless it is open
	LeftOut  []LeftOut `json:"left_out,omitempty"` // outbox: entries that are not sent, and are no problem
	Notes    []string  `json:"notes,omitempty"`    // active fallbacks, such as working without leases
	Fetchers []Fetcher `json:"fetchers,omitempty"` // outbox: the processes of 'bucket-relay fetch' that fill it
	Copy     *Copy     `json:"copy,omitempty"`     // outbox: the directory that is copied into it
	Disk     *Disk     `json:"disk,omitempty"`

	// The worst condition in the spool.

	Status string          `json:"status,omitempty" schema:"Condition"`
	Reason string          `json:"reason,omitempty"` // why the status is not ok
	Remedy string          `json:"remedy,omitempty"` // what an operator can do
	Detail *message.Detail `json:"detail,omitempty"`
	Since  *time.Time      `json:"since,omitempty"`       // when the status became waiting or stuck, in UTC
	Code   spool.Code      `json:"reason_code,omitempty"` // the kind of problem, as in the node's status
	Source string          `json:"source,omitempty"`      // the kind of part that has the problem, as in the node's status

	Inbox  *InboxCounts  `json:"inbox,omitempty"`  // inbox only
	Outbox *OutboxCounts `json:"outbox,omitempty"` // outbox only
	Each   *EachCounts   `json:"each,omitempty"`   // inbox only
	Work   *Work         `json:"work,omitempty"`   // only for an inbox with a worker
	// CollectorName is the cluster and the node of an inbox, such as `prices on shop-4`. It is omitted if the node's name is unknown.
	CollectorName string `json:"collector_name,omitempty"`
}

// The states of a target.
const (
	TargetOK       = "ok"       // the last attempt succeeded, or none was made
	TargetBackoff  = "backoff"  // waiting after a failure, which Reason describes
	TargetDraining = "draining" // gets no new files
	TargetPaused   = "paused"   // paused by an operator
	TargetGone     = "gone"     // no longer in the table, but files still wait for it
)

// Target is the state of deliveries from one outbox to one collector.
type Target struct {
	Collector string  `json:"collector"`
	Cluster   string  `json:"cluster,omitempty"`
	Queued    int     `json:"queued"`
	InFlight  int     `json:"in_flight"`
	OldestS   float64 `json:"oldest_s"` // age of the oldest queued file in seconds
	// State is one of ok, backoff (waiting after a failure), draining, paused and gone (no longer in
	// the table).
	State  string          `json:"state"`
	Reason string          `json:"reason"` // human-readable; empty if State is ok
	Status string          `json:"status,omitempty" schema:"Condition"`
	Remedy string          `json:"remedy,omitempty"`      // what an operator can do
	Code   spool.Code      `json:"reason_code,omitempty"` // the kind of problem, as in the node's status
	Detail *message.Detail `json:"detail,omitempty"`
	Since  *time.Time      `json:"since,omitempty"` // when the status became waiting or stuck, in UTC
	// Delivered counts the files that the collector has acknowledged to this outbox since the
	// node started.
	Delivered      uint64 `json:"delivered,omitempty"`
	DeliveredBytes uint64 `json:"delivered_bytes,omitempty"` // total size of those files
	// WireBytes counts the bytes that the outbox has exchanged with the collector's current address,
	// in both directions. It is measured after compression, and includes retries, HTTP and any TLS
	// between the outbox and the collector. It excludes TCP, IP and a tunnel's own TLS, so it counts
	// no TLS if the files are encrypted only by the tunnel.
	WireBytes uint64 `json:"wire_bytes,omitempty"`
	// Patched counts the delivered files that were sent as patches.
	Patched uint64 `json:"patched,omitempty"`
	// Superseded counts the delivered files of which the inbox had a newer version.
	Superseded uint64 `json:"superseded,omitempty"`
	// SavedBytes is the size of the patched files minus the size of their patches, before compression.
	SavedBytes uint64 `json:"saved_bytes,omitempty"`
	// Limit is the number of requests that may be in flight to the collector. It adapts
	// automatically between 1 and max_conn.
	Limit int `json:"limit,omitempty"`
	// AtLeastOnce is set for a Node.js collector. That collector ignores ids, so it may publish a
	// file twice if a response is lost.
	AtLeastOnce bool `json:"at_least_once,omitempty"`
	Ordered     bool `json:"ordered,omitempty"` // the files are sent in order
	// BlockedBy is the name of the first file of an ordered queue, if the collector rejects that file or
	// the node cannot read it.
	BlockedBy string   `json:"blocked_by,omitempty"`
	Retained  Retained `json:"retained,omitzero"` // delivered and not processed
	// Processed and Discarded count the retained files with that outcome since the node started.
	Processed uint64 `json:"processed,omitempty"`
	Discarded uint64 `json:"discarded,omitempty"`
	// Unprotected explains why delivered files do not survive the loss of the collector's machine, although the
	// collector has `acknowledge: processed`. It is usually empty.
	Unprotected string `json:"unprotected,omitempty"`
	// CollectorName is the cluster and the node, such as `prices on shop-4`. It is omitted if the node's name is unknown.
	CollectorName string `json:"collector_name,omitempty"`
	// Host is the host of a worker of the command work.
	Host string `json:"host,omitempty"`
}

// Waiting counts the files that remain in an outbox for the same reason. Files that the filter
// excludes and files that are being written have the status ok.
type Waiting struct {
	Reason string          `json:"reason"` // human-readable
	Files  int             `json:"files"`
	Sample string          `json:"sample,omitempty"` // the name of one of the files
	Status string          `json:"status,omitempty" schema:"Condition"`
	Remedy string          `json:"remedy,omitempty"`      // what an operator can do
	Code   spool.Code      `json:"reason_code,omitempty"` // the kind of problem, as in the node's status
	Detail *message.Detail `json:"detail,omitempty"`
	Since  *time.Time      `json:"since,omitempty"` // the earliest time at which one of the files last changed, in UTC
	// LeftOut is set if the outbox's list of left-out entries counts these files too.
	LeftOut bool `json:"left_out,omitempty"`
}

// Copy is the state of a copied directory.
type Copy struct {
	Path  string `json:"path"`
	Files int    `json:"files"` // files in the record, including deleted and skipped ones
	// Backlog counts the files that have yet to be copied into the outbox for some inbox. The outbox counts them as queued.
	Backlog      int   `json:"backlog"`
	BacklogBytes int64 `json:"backlog_bytes"`
	Scanning     bool  `json:"scanning,omitempty"`    // the directory may have more files
	BufferFull   bool  `json:"buffer_full,omitempty"` // copy_buffer holds back files for some inbox
	Restless     int   `json:"restless,omitempty"`    // files that have been open or changing for 10 minutes
	Missed       int   `json:"missed,omitempty"`      // files that were deleted before they could be copied, within a day
	// Unsent counts the files in the record that have left the backlog without a copy, such as missed and unreadable files.
	Unsent int `json:"unsent,omitempty"`
	// Dropped counts the files that were in the backlog of an inbox when it left, within a day.
	Dropped int `json:"dropped,omitempty"`
	// Unanswered counts the inboxes that could not be asked whether they need the current files.
	Unanswered int `json:"unanswered,omitempty"`
}

// Fetcher is the state of one 'bucket-relay fetch', as of a few seconds ago.
type Fetcher struct {
	Source  string `json:"source"`  // the URL of the remote directory
	Running bool   `json:"running"` // false between runs with --once
	// LastRound is the end of the last round that nothing has blocked, in UTC.
	LastRound *time.Time `json:"last_round,omitempty"`
	// Cause is set while no file can be fetched. It is stopped, local, or a failure of the server such as
	// credentials, missing or unreachable. The cause full refers to the outbox's disk.
	Cause    string `json:"cause,omitempty"`
	Failed   int    `json:"failed,omitempty"`    // remote files that could not be fetched or removed
	NotReady int    `json:"not_ready,omitempty"` // remote files that keep changing or lack their done file

	Status string          `json:"status" schema:"Condition"`
	Reason string          `json:"reason,omitempty"`      // why the status is not ok
	Remedy string          `json:"remedy,omitempty"`      // what an operator can do
	Code   spool.Code      `json:"reason_code,omitempty"` // the kind of problem, as in the node's status
	Detail *message.Detail `json:"detail,omitempty"`
	Since  *time.Time      `json:"since,omitempty"` // when the problem began, in UTC, if known
}

// OutboxCounts are an outbox's totals since its node started.
type OutboxCounts struct {
	SetAside uint64            `json:"set_aside"`          // files that became dead letters
	Failures map[string]uint64 `json:"failures,omitempty"` // failed attempts, by code
	// PossibleDuplicates counts deliveries that were flagged as possible duplicates.
	PossibleDuplicates uint64 `json:"possible_duplicates,omitempty"`
	// Moved counts the moves of delivered files from one worker to another.
	Moved uint64 `json:"moved,omitempty"`
	// HeldByRate is set while the configured rate limit slows deliveries.
	HeldByRate bool `json:"held_by_rate,omitempty"`
	// PreviousVersions is the current number of delivered files that the outbox keeps as the bases of patches.
	PreviousVersions int `json:"previous_versions,omitempty"`
	// PreviousVersionBytes is the space that the previous versions and their patches take.
	PreviousVersionBytes int64 `json:"previous_version_bytes,omitempty"`
	// Superseded counts the delivered files of which an inbox had a newer version.
	Superseded uint64 `json:"superseded,omitempty"`
	// SavedBytes counts the bytes that patches have saved for all collectors, before compression.
	SavedBytes uint64 `json:"saved_bytes,omitempty"`
	// Swept counts the files that were removed from the archive because of their age.
	Swept uint64        `json:"swept,omitempty"`
	Times DeliveryTimes `json:"-"`
	// Outcomes is indexed by cluster.
	Outcomes map[string]Outcomes `json:"-"`
}

// InboxCounts are an inbox's totals since its node started.
type InboxCounts struct {
	Collector  string `json:"collector"`
	Cluster    string `json:"cluster"`
	Address    string `json:"address"` // host:port on which the collector listens
	Published  uint64 `json:"published"`
	Renamed    uint64 `json:"renamed"`    // published under another name because of a name conflict
	Duplicates uint64 `json:"duplicates"` // repeated uploads that got an earlier receipt
	// SyncFailures counts failed syncs. The affected files were not acknowledged.
	SyncFailures uint64 `json:"sync_failures"`
	// RefusedConns counts the connections that the listener's limits rejected.
	RefusedConns uint64 `json:"refused_connections"`
	// LastFile is when a file was last published or, if none was, when the inbox was created.
	LastFile *time.Time `json:"last_file,omitempty"`
	Unread   *Unread    `json:"unread,omitempty"` // nil if unknown
	// Acknowledge is processed if senders retain their files until the consumer has finished with them. It is
	// omitted for the default, published.
	Acknowledge string      `json:"acknowledge,omitempty"`
	Unprotected Unprotected `json:"unprotected,omitzero"` // published files that no sender retains
	// Worker is set if the inbox has the option worker, so that senders may move its unfinished files.
	Worker bool `json:"worker,omitempty"`
	// HeldResults counts the results that the inbox holds back now, because their runs are incomplete.
	HeldResults int `json:"held_results,omitempty"`
	// RenamedResults is omitted unless results of workers were published under other names.
	RenamedResults RenamedResults `json:"renamed_results,omitzero"`
}

// RenamedResults counts the results whose names were in use.
type RenamedResults struct {
	Files uint64 `json:"files"`
	// PublishedAs is the path of the latest one in the inbox, and Input is the path of its job's file.
	PublishedAs string `json:"published_as"`
	Input       string `json:"input"`
}

// Unread counts the files in an inbox that no consumer has taken. The count is a few seconds old,
// or up to a minute for 100,000 files or more.
type Unread struct {
	Files  int        `json:"files"`
	Oldest *time.Time `json:"oldest,omitempty"` // arrival time of the oldest file, if there is one
}

// EachCounts counts the files that 'bucket-relay each' took from an inbox and that need an
// operator's attention, as of a few seconds ago.
type EachCounts struct {
	Dead int `json:"dead"` // dead letters that the command could not process
	Left int `json:"left"` // waiting for a retry while no 'each' runs
	// Leftovers counts the directories with files that commands left beside their input, up to
	// 10,000.
	Leftovers int `json:"leftovers,omitempty"`
	// Blocked explains why the running 'each' makes no progress. It is usually empty.
	Blocked string `json:"blocked,omitempty"`
	Remedy  string `json:"remedy,omitempty"` // what an operator can do about Blocked
	// Cause classifies Blocked if the destination of 'each --to' has failed, for example as credentials,
	// missing, full or unreachable.
	Cause string `json:"cause,omitempty"`
	// HeldBack counts the files that 'each --ordered' leaves in the inbox behind a failed file.
	HeldBack int `json:"held_back,omitempty"`
	// Retrying counts the files whose upload or command has failed and will be retried.
	Retrying int `json:"retrying,omitempty"`
	// Backlog counts the files that wait because 'each' is blocked, must retry them or makes no progress, including the files
	// that are still in the inbox. BacklogS is how long the oldest has waited, in seconds.
	Backlog  int     `json:"backlog,omitempty"`
	BacklogS float64 `json:"backlog_s,omitempty"`
	// Unreadable explains why the node cannot count or list these files. It is usually empty.
	Unreadable string `json:"unreadable,omitempty"`
	// Failed is set while files wait for a retry of their command.
	Failed FailedCommand `json:"failed,omitzero"`
}

// FailedCommand describes the last attempt for the oldest file that the command of 'each' will retry.
type FailedCommand struct {
	// LastLine is the last line that the command printed. It may quote the file, so it needs the scope admin.
	LastLine string `json:"last_line,omitempty"`
	// LogCommand shows the log on the inbox's machine. It is set if 'each' runs in the packaged unit.
	LogCommand string `json:"log_command,omitempty"`
}

// NodeSpools holds the spools of one node of a network.
type NodeSpools struct {
	Name   string  `json:"name"` // the node's name, or its address if the name is unknown
	NodeID string  `json:"node_id,omitempty"`
	Error  string  `json:"error,omitempty"` // why the spools are unknown; empty on success
	Spools []Spool `json:"spools"`
	// Site is set for a client node. Spools then comes from its last report, and has no targets.
	Site *Site `json:"site,omitempty"`
}

// DeliveryTimes is a histogram of the time from a file's claim to its receipt.
type DeliveryTimes = spool.DeliveryTimes

// DeliveryTimesOf returns the histogram with the given counts. counts has one bucket per bound, not
// cumulative, and then the overflow bucket. sum is the total time in seconds.
func DeliveryTimesOf(counts [13]uint64, sum float64) DeliveryTimes {
	return spool.DeliveryTimesOf(counts, sum)
}

// Backlog sums up a node's outboxes, and the files in its inboxes that wait for `each`.
type Backlog struct {
	Files   int     `json:"files"`
	Dead    int     `json:"dead"`
	OldestS float64 `json:"oldest_s"`        // of the files that should be moving
	Where   string  `json:"where,omitempty"` // the spool or queue of the oldest file
	// Retained counts the files that are delivered and not processed. They are not part of Files.
	Retained Retained `json:"retained,omitzero"`

	Standing // of the spool or queue in Where
}

// BacklogOf finds the oldest file that should be moving. Files that an operator holds back by a
// filter, a pause or a send window do not count.
func BacklogOf(spools []Spool, queues []Queue) (b Backlog) {
	consider := func(ageS float64, where string, cause spool.Condition) {
		if ageS > b.OldestS {
			b.OldestS = ageS
			b.Where = where
			b.SetCondition(cause)
		}
	}
	for _, q := range queues {
		lateS := q.OldestS
		if q.LateS != nil {
			lateS = *q.LateS
		}
		consider(lateS, "the queue "+q.Label()+" of the outbox "+q.Spool, q.Condition())
	}
	totals := TotalsOf(spools...)
	b.Files = totals.Files
	b.Retained = totals.Retained
	for _, s := range spools {
		b.Dead += s.Dead
		if e := s.Each; e != nil {
			b.Files += e.Backlog
			consider(e.BacklogS, "the inbox "+cmp.Or(s.CollectorName, s.Name), s.Condition())
		}
		if s.Kind != KindOutbox {
			continue
		}
		for _, f := range s.Fetchers {
			if c := f.Condition(); !c.OK() && !c.Since.IsZero() {
				consider(time.Since(c.Since).Seconds(), "a source of the outbox "+s.Name, c)
			}
		}
		for _, w := range s.Waiting {
			if c := w.Condition(); !c.OK() && !c.Since.IsZero() {
				consider(time.Since(c.Since).Seconds(), "the outbox "+s.Name, c)
			}
		}
	}
	return b
}

// Plus returns the sum of two backlogs, with the oldest file of both.
func (b Backlog) Plus(other Backlog) Backlog {
	sum := b
	if other.OldestS > b.OldestS {
		sum = other
	}
	sum.Files = b.Files + other.Files
	sum.Dead = b.Dead + other.Dead
	sum.Retained = b.Retained.Plus(other.Retained)
	return sum
}
