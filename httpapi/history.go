package httpapi

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Delivery is one file that one collector has published.
type Delivery struct {
	Time        time.Time `json:"time"` // by the clock of the node RecordedBy, in UTC
	Name        string    `json:"name"`
	PublishedAs string    `json:"published_as,omitempty"` // the name in the inbox, if it differs from Name
	Size        int64     `json:"size"`                   // in bytes
	SHA256      string    `json:"sha256,omitempty"`       // omitted if the collector runs bucket-relay for Node.js and reported none
	// Modified is the file's modification time at its sender, in whole seconds. It is omitted if it is unknown, as
	// in a record of version 0.5.0.
	Modified *time.Time `json:"modified,omitempty"`
	// Sender is the name of the sending node or site, its id if the name is unknown, or the word "token" and the
	// id of a token without a name. In a network with a key, it is omitted if the sender presented no credentials.
	Sender string `json:"sender,omitempty"`
	// SenderVerified reports that the sender has authenticated itself, or has made this record itself.
	// Otherwise Sender is what the sender stated, in a network without a key or in a record of version 0.4.0 or earlier.
	SenderVerified bool   `json:"sender_verified"`
	Token          string `json:"token,omitempty"` // id of the sender's token, if the collector has made this record
	// ClaimedHops lists the other nodes that the file has passed according to its sender, first to last.
	ClaimedHops []string `json:"claimed_hops,omitempty"`
	Cluster     string   `json:"cluster"`
	Collector   string   `json:"collector"`
	ID          string   `json:"id,omitempty"`
	RecordedBy  string   `json:"recorded_by"` // the node whose history has this record: the collector's or the sender
	// Superseded reports that the inbox has kept a newer version instead of this file.
	Superseded bool `json:"superseded,omitempty"`
	// TakenOver reports that the inbox already had the file from another program, so it was not sent.
	TakenOver bool `json:"taken_over,omitempty"`
	// PossibleDuplicate reports that another collector may have published the file too.
	PossibleDuplicate bool `json:"possible_duplicate,omitempty"`
	// Receiver is the name of the collector's node. It is omitted if the name is unknown.
	Receiver   string `json:"receiver,omitempty"`
	ReceiverID string `json:"receiver_id,omitempty"` // the id of that node, if it is known
	// CollectorName is the cluster and the receiver, such as `prices on shop-4`. It is omitted if only the id
	// identifies the collector, and in a page.
	CollectorName string `json:"collector_name,omitempty"`

	// Retained reports that the collector has asked the sender to keep the file until it is processed. The
	// following fields are set only with it.
	Retained bool `json:"retained,omitempty"`
	// Repeated reports that the sender has asked for the receipt of a file that was published earlier.
	Repeated bool `json:"repeated,omitempty"`
	// Moved reports that the file has left this worker for another inbox. Only a page has such records.
	Moved bool `json:"moved,omitempty"`
	// Outcome is pending, processed, failed, discarded, redelivered or unknown. Only the sender records it, so it
	// is omitted if the list lacks the sender's record.
	Outcome string `json:"outcome,omitempty"`
	// OutcomeTime is when the sender learned the outcome, by its clock. It is omitted for pending and unknown.
	OutcomeTime *time.Time `json:"outcome_time,omitempty"`
	// OutcomeReason classifies a failure, such as "exit code 65". It never has a command's output.
	OutcomeReason string `json:"outcome_reason,omitempty"`
}

// The values of Delivery.Outcome.
const (
	OutcomePending     = "pending"     // the file is not yet processed, as far as its sender knows
	OutcomeProcessed   = "processed"   // the consumer has finished with it
	OutcomeFailed      = "failed"      // it became a dead letter in the inbox
	OutcomeDiscarded   = "discarded"   // an operator has removed that dead letter
	OutcomeRedelivered = "redelivered" // the inbox was lost, and the file has a later delivery
	OutcomeUnknown     = "unknown"     // the sender stopped retaining it, or its history has no answer
)

// AnyOutcome in [HistoryFilter.Outcome] selects the deliveries of all retained files.
const AnyOutcome = "any"

// OutcomeFilters returns the valid values of [HistoryFilter.Outcome].
func OutcomeFilters() []string {
	return []string{OutcomePending, OutcomeProcessed, OutcomeFailed, OutcomeDiscarded, OutcomeRedelivered, OutcomeUnknown, AnyOutcome}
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
	// Skipped is set for a site that was not queried, to save its traffic. The parameter `site` includes it.
	Skipped bool `json:"skipped,omitempty"`
	// Left is when a node that had an inbox left the network with its records. Only the senders' records list the
	// deliveries to that node. It does not count as a gap.
	Left *time.Time `json:"left,omitempty"`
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
	// To selects the receiver: a pattern for the name of a node, a node id, a collector id, or one of these
	// after CLUSTER@. Only the sites in Sites are then queried.
	To string
	// Outcome selects the deliveries with this [Delivery.Outcome], or is [AnyOutcome]. Sites are then queried as
	// senders, whether or not they collect.
	Outcome string
	// Sites has the names or node ids of sites that must be queried, or [AllSites]. It does not apply to a page.
	Sites []string
}

// AllSites in [HistoryFilter.Sites] stands for all sites that have a collector.
const AllSites = "*"

// maxHistorySites limits the sites that a request names.
const maxHistorySites = 100

// MaxHistoryPage is the most deliveries in a [HistoryPage].
const MaxHistoryPage = 2000

// Check returns an error that names the cause if the filter is invalid.
func (f HistoryFilter) Check() error {
	if _, err := spool.ParsePattern(f.Match); err != nil {
		return err
	}
	if err := fsm.CheckIdent(f.Cluster); err != nil && f.Cluster != "" {
		return fmt.Errorf("cluster %.100q: %w", f.Cluster, err)
	}
	if _, word := CutCollectorArgument(f.To); f.To != "" {
		if _, err := spool.ParsePattern(word); err != nil || word == "" {
			return fmt.Errorf("to %.100q: want the name of a node, a pattern such as 'shop-*', or CLUSTER@NODE", f.To)
		}
	}
	if f.Outcome != "" && !slices.Contains(OutcomeFilters(), f.Outcome) {
		return fmt.Errorf("outcome %.40q: want one of %s", f.Outcome, strings.Join(OutcomeFilters(), ", "))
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
	if f.To != "" {
		q.Set("to", f.To)
	}
	if f.Outcome != "" {
		q.Set("outcome", f.Outcome)
	}
	for key, at := range map[string]time.Time{"since": f.Since, "until": f.Until} {
		if !at.IsZero() {
			q.Set(key, at.UTC().Format(time.RFC3339Nano))
		}
	}
	return q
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

// HistoryWriter writes a history as it arrives. Each call makes one write.
type HistoryWriter interface {
	Add(Delivery) error
	// End completes the output.
	End([]HistoryNode) error
}

// HistoryJSON writes a [History] with one delivery per line.
type HistoryJSON struct {
	w       io.Writer
	started bool
}

// NewHistoryJSON returns a HistoryJSON that writes to w.
func NewHistoryJSON(w io.Writer) *HistoryJSON { return &HistoryJSON{w: w} }

const historyOpening = `{"deliveries":[`

// Add implements HistoryWriter.
func (h *HistoryJSON) Add(d Delivery) error {
	text, err := json.Marshal(d)
	if err != nil {
		return err
	}
	before := ","
	if !h.started {
		before = historyOpening
		h.started = true
	}
	_, err = fmt.Fprintf(h.w, "%s\n%s", before, text)
	return err
}

// End implements HistoryWriter.
func (h *HistoryJSON) End(nodes []HistoryNode) error {
	text, err := json.Marshal(append([]HistoryNode{}, nodes...))
	if err != nil {
		return err
	}
	before := "\n"
	if !h.started {
		before = historyOpening
	}
	_, err = fmt.Fprintf(h.w, "%s],\n\"nodes\":%s,\n\"complete\":%t}\n", before, text, CountGaps(nodes) == 0)
	return err
}

// HistoryCSV writes deliveries as CSV with a header row. A spreadsheet shows its names as text.
type HistoryCSV struct {
	w     io.Writer
	buf   bytes.Buffer
	csv   *csv.Writer
	excel bool
}

const historyColumns = "time,name,size,sha256,sender,cluster,collector,published_as,id,recorded_by,possible_duplicate"

// NewHistoryCSV returns a HistoryCSV that writes to w, in the form that scripts rely on.
func NewHistoryCSV(w io.Writer) *HistoryCSV {
	h := &HistoryCSV{w: w}
	h.buf.WriteString(historyColumns + "\n")
	h.csv = csv.NewWriter(&h.buf)
	return h
}

// NewHistoryExcel returns a HistoryCSV that writes to w for a spreadsheet. Excel reads a file as UTF-8 only
// if it starts with a byte order mark, and it recognizes a time only without the letters T and Z. This form
// also has the columns that say how reliable the sender is, the receiving node, and the outcome.
func NewHistoryExcel(w io.Writer) *HistoryCSV {
	h := &HistoryCSV{w: w, excel: true}
	h.buf.WriteString("\ufefftime_utc" + strings.TrimPrefix(historyColumns, "time") + ",sender_verified,token,claimed_hops,receiver,outcome,outcome_time_utc,outcome_reason\r\n")
	h.csv = csv.NewWriter(&h.buf)
	h.csv.UseCRLF = true
	return h
}

// Add implements HistoryWriter.
func (h *HistoryCSV) Add(d Delivery) error {
	row := []string{
		d.Time.UTC().Format("2006-01-02T15:04:05.000000Z"), textCell(d.Name),
		strconv.FormatInt(d.Size, 10), textCell(d.SHA256), textCell(d.Sender),
		textCell(d.Cluster), textCell(d.Collector), textCell(d.PublishedAs),
		textCell(d.ID), textCell(d.RecordedBy), strconv.FormatBool(d.PossibleDuplicate),
	}
	if h.excel {
		row[0] = d.Time.UTC().Format(time.DateTime) // with a fraction, Excel would show only minutes and seconds
		row = append(row, strconv.FormatBool(d.SenderVerified), textCell(d.Token),
			textCell(strings.Join(d.ClaimedHops, " ")), textCell(d.Receiver))
		if d.Superseded {
			d.Outcome = "superseded"
		}
		if d.TakenOver {
			d.Outcome = "taken over"
		}
		learned := ""
		if d.OutcomeTime != nil {
			learned = d.OutcomeTime.UTC().Format(time.DateTime)
		}
		row = append(row, textCell(d.Outcome), learned, textCell(d.OutcomeReason))
	}
	if err := h.csv.WriteAll([][]string{row}); err != nil {
		return err
	}
	return h.End(nil)
}

// End implements HistoryWriter. CSV has no place for the nodes.
func (h *HistoryCSV) End([]HistoryNode) error {
	_, err := h.buf.WriteTo(h.w)
	return err
}

const (
	formulaStart = `[\pZ\s"]*[-=+@＝＋－＠]`
	monthName    = `(jan|feb|mar|apr|may|jun|jul|aug|sept?|oct|nov|dec)`
)

var (
	// interpretedCell matches a cell that a spreadsheet may turn into a formula, number, date or truth
	// value, and a cell that already starts with the apostrophe.
	interpretedCell = regexp.MustCompile(`(?i)^('|` + formulaStart + `|([-+\d\s.,:/%()\p{Sc}]|` + monthName + `)+(e[-+]?\d{1,3}|[ap]m)?$|(true|false)$)`)
	// innerFormula matches a formula after a semicolon, which separates cells in many locales.
	innerFormula = regexp.MustCompile(`;(` + formulaStart + `)`)
)

// textCell inserts an apostrophe wherever a spreadsheet would interpret the text, and escapes control characters.
func textCell(text string) string {
	text = innerFormula.ReplaceAllString(text, ";'$1")
	if interpretedCell.MatchString(text) {
		text = "'" + text
	}
	return string(message.Escape([]byte(text)))
}
