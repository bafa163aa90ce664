package httpapi

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
)

// Delivery is one file that one collector has published.
type Delivery struct {
	Time        time.Time `json:"time"` // by the clock of the node RecordedBy, in UTC
	Name        string    `json:"name"`
	PublishedAs string    `json:"published_as,omitempty"` // the name in the inbox, if it differs from Name
	Size        int64     `json:"size"`                   // in bytes
	SHA256      string    `json:"sha256,omitempty"`       // omitted if the collector runs bucket-relay for Node.js and reported none
	// Sender is the name of the sending node or site, its id if the name is unknown, or the word "token" and the
	// id of a token without a name. In a network with a key, it is omitted if the sender presented no credentials.
	Sender string `json:"sender,omitempty"`
	// SenderVerified reports that the sender has authenticated itself, or has made this record itself.
	// Otherwise Sender is what the sender claimed, in a network without a key or at version 0.4.0 or earlier.
	SenderVerified bool   `json:"sender_verified"`
	Token          string `json:"token,omitempty"` // id of the sender's token, if the collector has made this record
	// ClaimedHops lists the other nodes that the file has passed according to its sender, first to last.
	ClaimedHops []string `json:"claimed_hops,omitempty"`
	Cluster     string   `json:"cluster"`
	Collector   string   `json:"collector"`
	ID          string   `json:"id,omitempty"`
	RecordedBy  string   `json:"recorded_by"` // the node whose history has this record: the collector's or the sender
	// PossibleDuplicate reports that another collector may have published the file too.
	PossibleDuplicate bool `json:"possible_duplicate,omitempty"`
}

// HistoryNode says how well one node's history covers a request.
type HistoryNode struct {
	Name   string `json:"name"` // the node's name, or its address if the name is unknown
	NodeID string `json:"node_id,omitempty"`
	// Since is the time from which the node's history is complete. It is omitted if that is unknown.
	Since *time.Time `json:"since,omitempty"`
	// FromStart reports that the history begins with the node's first start, so that nothing precedes Since.
	FromStart bool `json:"from_start,omitempty"`
	// Gaps lists the periods in which records of this node may be missing, as far as they are known.
	Gaps []HistoryGap `json:"gaps,omitempty"`
	// Missed counts the events that the node could not record and that may belong to the period.
	Missed int64 `json:"missed,omitempty"`
	// Gap says why records of this node may be missing. It is omitted if none are.
	Gap string `json:"gap,omitempty"`
	// Skipped is set for a site that was not queried, to spare its link. The parameter `site` includes it.
	Skipped bool `json:"skipped,omitempty"`
}

// HistoryGap is a period in which a node's history may lack records. A missing time is no bound.
type HistoryGap struct {
	From  *time.Time `json:"from,omitempty"`
	Until *time.Time `json:"until,omitempty"`
	Cause string     `json:"cause"`
}

// History is the response to GET /v1/history. It is streamed, so the deliveries come first.
type History struct {
	Deliveries []Delivery    `json:"deliveries"` // oldest first
	Nodes      []HistoryNode `json:"nodes"`      // sorted by name
	Complete   bool          `json:"complete"`   // no node has a gap
}

// HistoryPage is the response to GET /v1/history/page: a part of one node's own records. A delivery
// between two nodes has a record on both.
type HistoryPage struct {
	Deliveries []Delivery  `json:"deliveries"`     // oldest first; may be empty although Next is set
	Next       string      `json:"next,omitempty"` // the parameter `after` of the next page; omitted on the last page
	Node       HistoryNode `json:"node"`           // Missed, Gap and Gaps apply to this page only
}

// HistoryFilter selects the deliveries that match all fields that are set.
type HistoryFilter struct {
	Since, Until time.Time // Since is inclusive, and Until is exclusive
	Match        string    // a [spool.Pattern] for the name, or for the name in the inbox
	Cluster      string
	// Sites has the names or node ids of sites that must be queried, or [AllSites]. It does not apply to a page.
	Sites []string
}

// AllSites in [HistoryFilter.Sites] stands for all sites that have a collector.
const AllSites = "*"

// maxHistorySites limits the sites that a request names.
const maxHistorySites = 100

// MaxHistoryPage is the most deliveries in a [HistoryPage].
const MaxHistoryPage = 2000

// Historian lists deliveries. Its methods receive a filter that has passed Check.
type Historian interface {
	// Deliveries yields the deliveries of all nodes, oldest first and each once. The function "nodes"
	// may be called after the sequence has ended. A node that fails is reported there.
	Deliveries(ctx context.Context, f HistoryFilter) (all iter.Seq[Delivery], nodes func() []HistoryNode)
	// Page returns up to limit of this node's own records. It returns ErrInvalid for an unknown cursor.
	Page(ctx context.Context, f HistoryFilter, after string, limit int) (HistoryPage, error)
}

// Check returns an error that names the cause if the filter is invalid.
func (f HistoryFilter) Check() error {
	if _, err := spool.ParsePattern(f.Match); err != nil {
		return err
	}
	if err := fsm.CheckIdent(f.Cluster); err != nil && f.Cluster != "" {
		return fmt.Errorf("cluster %.100q: %w", f.Cluster, err)
	}
	if len(f.Sites) > maxHistorySites || slices.Contains(f.Sites, "") {
		return fmt.Errorf("site: want at most %d names, none of them empty", maxHistorySites)
	}
	return checkPeriod(f.Since, f.Until)
}

func checkPeriod(since, until time.Time) error {
	if !until.IsZero() && !since.Before(until) {
		return fmt.Errorf("the period is empty: since (%s) is not before until (%s)", since.Format(time.RFC3339), until.Format(time.RFC3339))
	}
	return nil
}

func (f HistoryFilter) values() url.Values {
	q := url.Values{"match": {f.Match}, "cluster": {f.Cluster}}
	for key, at := range map[string]time.Time{"since": f.Since, "until": f.Until} {
		if !at.IsZero() {
			q.Set(key, at.UTC().Format(time.RFC3339Nano))
		}
	}
	return q
}

// historyQuery parses the filter of a request. It rejects parameters other than the filter's and
// those in others, because a mistyped filter would list everything.
func (a *admin) historyQuery(r *http.Request, others ...string) (f HistoryFilter, q url.Values, err error) {
	if a.cfg.History == nil {
		return f, nil, Problemf(ErrNotFound, "unknown path %q", r.URL.Path)
	}
	if q, err = query(r); err != nil {
		return f, nil, err
	}
	known := append([]string{"since", "until", "match", "cluster"}, others...)
	for _, key := range slices.Sorted(maps.Keys(q)) {
		if !slices.Contains(known, key) {
			return f, nil, badQuery("unknown parameter %.40q: this request takes only %s", key, strings.Join(known, ", "))
		}
	}
	f.Match, f.Cluster = q.Get("match"), q.Get("cluster")
	if q.Has("site") {
		f.Sites = strings.Split(q.Get("site"), ",")
	}
	for key, to := range map[string]*time.Time{"since": &f.Since, "until": &f.Until} {
		if *to, err = time.Parse(time.RFC3339, q.Get(key)); err != nil && q.Has(key) {
			return f, nil, badQuery("%s %.40q: want a time such as 2026-07-01T00:00:00Z, with a plus sign written as %%2B", key, q.Get(key))
		}
	}
	if err := f.Check(); err != nil {
		return f, nil, badQuery("%v", err)
	}
	return f, q, nil
}

// trailerGaps is the trailer in which a CSV response says how many nodes have a gap.
const trailerGaps = "Relay-History-Gaps"

// historyFlushInterval is the longest time for which buffered deliveries wait while others follow.
const historyFlushInterval = 200 * time.Millisecond

func (a *admin) history(w http.ResponseWriter, r *http.Request) error {
	f, q, err := a.historyQuery(r, "site", "format")
	if err != nil {
		return err
	}
	var out HistoryWriter
	switch q.Get("format") {
	case "", "json":
		w.Header().Set("Content-Type", "application/json")
		out = NewHistoryJSON(w)
	case "csv", "excel":
		w.Header().Set("Content-Type", "text/csv; charset=utf-8")
		w.Header().Set("Content-Disposition", `attachment; filename="history.csv"`)
		w.Header().Set("Trailer", trailerGaps)
		if out = NewHistoryCSV(w); q.Get("format") == "excel" {
			out = NewHistoryExcel(w)
		}
	default:
		return badQuery("format %.40q: want json, csv or excel", q.Get("format"))
	}
	flusher, flushed := http.NewResponseController(w), time.Time{}
	_ = flusher.Flush() // the client's timeout ends with the header
	all, nodes := a.cfg.History.Deliveries(r.Context(), f)
	for d := range all {
		if out.Add(d) != nil {
			return nil // the client has disconnected
		}
		if time.Since(flushed) >= historyFlushInterval {
			_, flushed = flusher.Flush(), time.Now() // the next write reports an error
		}
	}
	covered := nodes()
	_ = out.End(covered) // the client may have disconnected
	w.Header().Set(trailerGaps, strconv.Itoa(CountGaps(covered)))
	return nil
}

// CountGaps returns the number of nodes whose records may be incomplete.
func CountGaps(nodes []HistoryNode) (gaps int) {
	for _, n := range nodes {
		if n.Gap != "" {
			gaps++
		}
	}
	return gaps
}

func (a *admin) historyPage(w http.ResponseWriter, r *http.Request) error {
	f, q, err := a.historyQuery(r, "after", "limit")
	if err != nil {
		return err
	}
	limit := MaxHistoryPage
	if q.Has("limit") {
		if limit, err = strconv.Atoi(q.Get("limit")); err != nil || limit < 1 || limit > MaxHistoryPage {
			return badQuery("limit: want a number from 1 to %d", MaxHistoryPage)
		}
	}
	page, err := a.cfg.History.Page(r.Context(), f, q.Get("after"), limit)
	if err != nil {
		return err
	}
	if page.Deliveries == nil {
		page.Deliveries = []Delivery{}
	}
	return writeJSON(w, page)
}
