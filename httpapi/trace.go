package httpapi

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// The steps of a trace, which describe a file's history and current location.
const (
	StepFetched   = "fetched"   // `bucket-relay fetch` published it in an outbox
	StepTaken     = "taken"     // an outbox claimed it and queued it for its collectors
	StepDelivered = "delivered" // a collector returned a receipt
	StepReceived  = "received"  // it was published in an inbox
	StepMoved     = "moved"     // to the queue or worker To
	StepWithdrawn = "withdrawn" // from a worker's inbox, because its sender has recalled it
	StepSetAside  = "set-aside" // it became a dead letter
	StepRetried   = "retried"
	StepRemoved   = "removed"  // by an operator
	StepVanished  = "vanished" // from its queue, for an unknown reason
	StepWaiting   = "waiting"  // it is in a queue
	StepNotTaken  = "not-taken"
	StepUnread    = "unread"  // it is in an inbox, and no consumer has taken it
	StepTried     = "tried"   // by `bucket-relay each`, which took it from an inbox
	StepResults   = "results" // `bucket-relay each --results` published its results
	StepDropped   = "dropped" // by `bucket-relay each`, because its command succeeded without output

	// The following steps come from the sender of a file whose collector has `acknowledge: processed`. Their
	// times say when the sender learned the outcome.
	StepRetained  = "retained"  // it is delivered, and its outbox keeps it until it is processed
	StepProcessed = "processed" // the consumer has finished with it
	StepFailed    = "failed"    // it became a dead letter in the inbox
	StepDiscarded = "discarded" // an operator removed that dead letter
)

// Step is one event in a file's history or, if Now is set, the file's current location.
type Step struct {
	// At is the time of the event, by the node's clock. If Now is set, it is when the current state
	// began, if known.
	At   *time.Time `json:"at,omitempty"`
	Now  bool       `json:"now,omitempty"` // this step is the file's current location
	Node string     `json:"node"`          // name of the reporting node
	// Step is one of fetched, taken, delivered, received, moved, withdrawn, set-aside, retried, removed, vanished,
	// waiting, not-taken, unread, tried, results, dropped, retained, processed, failed and discarded.
	Step string `json:"step"`

	Name        string `json:"name"`
	PublishedAs string `json:"published_as,omitempty"` // the name in the inbox, if it differs from Name
	ID          string `json:"id,omitempty"`
	Size        *int64 `json:"size,omitempty"` // in bytes
	SHA256      string `json:"sha256,omitempty"`

	Spool    string `json:"spool,omitempty"`    // the outbox, or the collector of the inbox
	Queue    string `json:"queue,omitempty"`    // name of the queue
	To       string `json:"to,omitempty"`       // the queue that the file was moved to
	Peer     string `json:"peer,omitempty"`     // name or id of the destination or source node
	From     string `json:"from,omitempty"`     // the URL of a fetched file
	Attempts int    `json:"attempts,omitempty"` // attempts so far
	// CollectorName names the collector of Queue, and ToName the collector of To, such as `prices on shop-4`.
	// They are omitted if the node's name is unknown.
	CollectorName string `json:"collector_name,omitempty"`
	ToName        string `json:"to_name,omitempty"`
	// ClaimedHops lists the other nodes that a received file has passed, according to its source.
	ClaimedHops []string `json:"claimed_hops,omitempty"`
	// PeerVerified reports that the source of a received file has authenticated itself.
	PeerVerified bool `json:"peer_verified,omitempty"`
	// Copied reports that Spool is a copied directory, in which the file stays.
	Copied bool `json:"copied,omitempty"`
	// TakenOver reports that the inbox already had the file from another program, so it was not sent.
	TakenOver bool `json:"taken_over,omitempty"`
	// Superseded reports that the inbox has kept a newer version instead of the delivered or received file.
	Superseded bool `json:"superseded,omitempty"`
	// Winner names the sender of that version, unless the version has the file's content or comes from its outbox.
	Winner string `json:"winner,omitempty"`
	// SavedBytes is the size of a delivered file minus the size of its patch, before compression. It is omitted if
	// the file was sent whole.
	SavedBytes int64 `json:"saved_bytes,omitempty"`
	// Repeated reports that the collector had already published a delivered file.
	Repeated bool `json:"repeated,omitempty"`
	// Retained reports that the outbox keeps a delivered file until it is processed. For a waiting file, it reports
	// an earlier delivery that the collector has yet to confirm again, as after a restart of the sender.
	Retained bool `json:"retained,omitempty"`
	// Worker reports that the inbox of a delivered or received file is a worker, or that a file has moved between workers.
	Worker bool `json:"worker,omitempty"`
	// PossibleDuplicate reports that a delivered or received file may be at another collector too.
	PossibleDuplicate bool `json:"possible_duplicate,omitempty"`
	// Outcome is set for the step retained. It is pending or failed, or processed or discarded while an ordered
	// outbox waits for an earlier file. With failed, Reason classifies the failure.
	Outcome string `json:"outcome,omitempty"`
	// Results is set for the step results.
	Results *Results `json:"results,omitempty"`
	// ResultOf is set for a received file that is the result of a worker.
	ResultOf *Input `json:"result_of,omitempty"`

	Reason string          `json:"reason,omitempty"`      // for a delivered file, why the previous attempt failed
	Remedy string          `json:"remedy,omitempty"`      // what the operator should do
	Code   spool.Code      `json:"reason_code,omitempty"` // the kind of problem, as in the node's status
	Detail *message.Detail `json:"detail,omitempty"`
	Next   *time.Time      `json:"next,omitempty"` // time of the next attempt
}

// Results describes the files that a command has made from one input.
type Results struct {
	Directory string   `json:"directory"` // in which they were published
	Files     int      `json:"files"`
	Names     []string `json:"names"` // the paths of the first 100 in that directory
}

// Input names the file from which a result was made, according to the result's worker. The beginning of a path of more than
// 160 bytes is left out.
type Input struct {
	Name   string `json:"name"` // in a chain, the first input
	Sender string `json:"sender,omitempty"`
	Via    string `json:"via,omitempty"` // in a chain, the file of the last job
}

// TracedNode describes a node that a trace queried or failed to query.
type TracedNode struct {
	Name   string `json:"name"` // the node's name, or its address if the name is unknown
	NodeID string `json:"node_id,omitempty"`
	// Error explains why the node's response is incomplete or missing. It is empty on success.
	Error string `json:"error,omitempty"`
	// Since is the time of the oldest event in the node's history, for any file. It is omitted if the
	// history is empty.
	Since *time.Time `json:"since,omitempty"`
	// Missed counts the events after Since, for any file, that the node could not record.
	Missed int64 `json:"missed,omitempty"`
	// Gap describes the periods in which the node's history may lack events of any file.
	Gap string `json:"gap,omitempty"`
	// ContinueBefore is set if the node has searched only a part of its history in time. A trace with this
	// value as the parameter `before` searches the rest.
	ContinueBefore *time.Time `json:"continue_before,omitempty"`
	// More reports that the node has older steps too.
	More bool `json:"more,omitempty"`
	// Pattern reports that the node has treated the name as a pattern.
	Pattern bool `json:"pattern,omitempty"`
}

// Trace is the response to GET /v1/trace.
type Trace struct {
	Steps []Step       `json:"steps"` // past events in time order, then current locations
	Nodes []TracedNode `json:"nodes"` // sorted by name
	// Sites has the last reports of at most 10 sites that the trace involves, without their spools and
	// queues. The site that the request names comes first, and then the sites with the worst status.
	Sites []Site `json:"sites,omitempty"`
	// MoreSites counts the involved sites that Sites omits.
	MoreSites int `json:"more_sites,omitempty"`
	// Summary is set if the latest file with the name is addressed to several collectors.
	Summary *TraceSummary `json:"summary,omitempty"`
}

// TraceQuery describes a trace.
type TraceQuery struct {
	Name  string // a file's name, pattern or id; empty for the latest events of all files
	Local bool   // query no other node
	Site  string // the name or node id of a site that a member must query although no event mentions it
	// Before continues a search that was incomplete; see [Trace.ContinueBefore].
	Before time.Time
}

// ContinueBefore returns the [TraceQuery.Before] that continues the search on all nodes, or the zero time if
// they have searched their whole histories.
func (t Trace) ContinueBefore() (before time.Time) {
	for _, n := range t.Nodes {
		if n.ContinueBefore != nil && n.ContinueBefore.After(before) {
			before = *n.ContinueBefore
		}
	}
	return before
}

// WorstSiteFirst orders sites for a list that is cut short: by descending severity of their status, then
// by descending backlog, and then by name.
func WorstSiteFirst(a, b Site) int {
	return cmp.Or(spool.WorstFirst(spool.Status(a.Status), spool.Status(b.Status)),
		cmp.Compare(b.Backlog, a.Backlog), CompareNames(a.Name, b.Name))
}

// NeedsReadScope is the error or gap that a client node reports for each of its servers if its token does not let
// it query the other nodes. That is normal for an invited site.
const NeedsReadScope = "this node's token lacks the scope read"

// TraceSummary says which collectors have a file. It comes from the sender's queues and history, and counts
// all collectors even if the trace omits some of their steps.
type TraceSummary struct {
	Name      string    `json:"name"`
	ID        string    `json:"id"`
	Taken     time.Time `json:"taken"`             // when the outbox claimed the file
	Earlier   bool      `json:"earlier,omitempty"` // the trace also has earlier files with that name
	Delivered int       `json:"delivered"`         // collectors that have acknowledged the file
	// Missing lists the other collectors, sorted by name.
	Missing []Recipient `json:"missing,omitempty"`
	// Processed counts the collectors in Delivered whose consumers are known to have finished with the file.
	Processed int `json:"processed,omitempty"`
	// Unprocessed lists the other collectors in Delivered that have `acknowledge: processed`, sorted by name.
	Unprocessed []Recipient `json:"unprocessed,omitempty"`
	// Partial reports that collectors may be uncounted, because the sender's history does not cover the
	// whole time since Taken or the search did not finish.
	Partial bool `json:"partial,omitempty"`
}

// Recipient is a collector that lacks a file, or whose consumer has not processed it.
type Recipient struct {
	Queue string `json:"queue"`
	// Name is the collector's node. It is the collector's name if the file goes to several clusters or twice
	// to that node, and the queue if the node's name is unknown. It is "any inbox of CLUSTER" until an inbox is chosen.
	Name string `json:"name,omitempty"`
	// Step is waiting, set-aside, removed or vanished in Missing, and retained, failed or discarded in Unprocessed.
	Step   string `json:"step"`
	Reason string `json:"reason,omitempty"` // why the file has failed or waits, such as "exit code 65" or "revoked"
	// SilentSince is the last contact of a silent site.
	SilentSince *time.Time `json:"silent_since,omitempty"`
}

// Total returns the number of collectors that the file is addressed to.
func (s TraceSummary) Total() int { return s.Delivered + len(s.Missing) }

// Text returns a sentence such as "delivered to 3 of 5; waiting for shop-2 (silent for 3 h) and shop-5".
// Each of its lists names at most limit collectors.
func (s TraceSummary) Text(now time.Time, limit int) string {
	text := fmt.Sprintf("delivered to %d of %d", s.Delivered, s.Total())
	if s.Processed > 0 {
		text += fmt.Sprintf("; processed at %d", s.Processed)
	}
	for _, group := range []struct{ step, phrase string }{
		{StepWaiting, "waiting for"}, {StepSetAside, "a dead letter for"}, {StepRemoved, "dropped for"}, {StepVanished, "lost for"},
		{StepFailed, "failed at"}, {StepDiscarded, "discarded at"}, {StepRetained, "not yet processed at"},
	} {
		var names []string
		for _, r := range slices.Concat(s.Missing, s.Unprocessed) {
			if r.Step == group.step {
				names = append(names, r.text(now))
			}
		}
		if len(names) > limit {
			names = append(names[:limit], fmt.Sprintf("%d more", len(names)-limit))
		}
		if last := len(names) - 1; last > 0 {
			text += "; " + group.phrase + " " + strings.Join(names[:last], ", ") + " and " + names[last]
		} else if last == 0 {
			text += "; " + group.phrase + " " + names[0]
		}
	}
	if s.Partial {
		text += "; the sender's records are incomplete, so there may be more inboxes"
	}
	return text
}

func (r Recipient) text(now time.Time) string {
	name := cmp.Or(r.Name, r.Queue)
	if r.Reason != "" {
		return name + " (" + r.Reason + ")"
	}
	if r.SilentSince == nil {
		return name
	}
	silence := max(0, now.Sub(*r.SilentSince))
	unit, symbol := time.Second, "s"
	switch {
	case silence >= 48*time.Hour:
		unit = 24 * time.Hour
		symbol = "d"
	case silence >= time.Hour:
		unit = time.Hour
		symbol = "h"
	case silence >= time.Minute:
		unit = time.Minute
		symbol = "min"
	}
	return fmt.Sprintf("%s (silent for %d %s)", name, int64(silence/unit), symbol)
}
