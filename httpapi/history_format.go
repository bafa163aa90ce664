package httpapi

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/message"
)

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
