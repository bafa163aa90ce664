package historycmd

import (
	"cmp"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// historyBlock is the number of rows that a historyTable aligns before it prints them.
const historyBlock = 1000

// historyTable prints deliveries in blocks, because there may be millions. A later block may widen the columns.
// The name comes last, because its length varies most.
type historyTable struct {
	w                 io.Writer
	wide              bool
	sender, collector int // widths; 0 before the first row
	pending           []historyRow
}

type historyRow struct{ at, sender, collector, size, sum, name string }

// Add implements httpapi.HistoryWriter.
func (t *historyTable) Add(d httpapi.Delivery) error {
	if t.sender == 0 {
		t.add(historyRow{at: "TIME (UTC)", sender: "SENDER", collector: "COLLECTOR", size: "BYTES", sum: "SHA-256", name: "NAME"})
	}
	t.add(historyRow{
		at:        d.Time.UTC().Format(stepTime),
		sender:    console.Printable(cmp.Or(d.Sender, "-")),
		collector: console.Printable(view.WithID(d.CollectorName, httpapi.QueueName(d.Cluster, d.Collector), t.wide)),
		size:      strconv.FormatInt(d.Size, 10),
		sum:       console.Printable(cmp.Or(d.SHA256, "-")),
		name:      annotatedName(d),
	})
	if len(t.pending) < historyBlock {
		return nil
	}
	return t.flush()
}

// End implements httpapi.HistoryWriter.
func (t *historyTable) End([]httpapi.HistoryNode) error {
	if t.sender > 0 {
		return t.flush()
	}
	_, err := fmt.Fprintln(t.w, "no deliveries match")
	return err
}

func (t *historyTable) add(r historyRow) {
	t.sender = max(t.sender, len(r.sender))
	t.collector = max(t.collector, len(r.collector))
	t.pending = append(t.pending, r)
}

// flush prints the pending rows.
func (t *historyTable) flush() error {
	rows := t.pending
	t.pending = nil
	for _, r := range rows {
		if _, err := fmt.Fprintf(t.w, "%-23s  %-*s  %-*s  %10s  %-64s  %s\n",
			r.at, t.sender, r.sender, t.collector, r.collector, r.size, r.sum, r.name); err != nil {
			return err
		}
	}
	return nil
}

// annotatedName returns the column NAME.
func annotatedName(d httpapi.Delivery) string {
	name := console.Printable(d.Name)
	if d.PublishedAs != "" {
		name += " (as " + console.Printable(d.PublishedAs) + ")"
	}
	if d.Outcome != "" {
		name += " (" + console.Printable(describeOutcome(d)) + ")"
	}
	if d.TakenOver {
		name += " (taken over)"
	}
	if d.Superseded {
		name += " (superseded)"
	}
	if d.PossibleDuplicate {
		name += " (possible duplicate)"
	}
	if d.Sender != "" && !d.SenderVerified && !isOwnFile(d.Sender, d.Receiver, d.ID) {
		name += " (sender not verified)"
	}
	if len(d.ClaimedHops) > 0 {
		name += " (" + console.Printable(describeClaimedHops(d.ClaimedHops)) + ")"
	}
	return name
}

// describeOutcome describes the outcome of a retained file. A time has a date only if that differs from the delivery's.
func describeOutcome(d httpapi.Delivery) string {
	at := ""
	where := httpapi.ShortName(cmp.Or(d.CollectorName, d.Cluster))
	if d.OutcomeTime != nil {
		at = " " + strings.TrimPrefix(d.OutcomeTime.UTC().Format(time.DateTime), d.Time.UTC().Format(time.DateOnly)+" ")
	}
	switch d.Outcome {
	case httpapi.OutcomePending:
		return "delivered, not yet processed"
	case httpapi.OutcomeFailed:
		return "failed at " + where + because(d.OutcomeReason)
	case httpapi.OutcomeDiscarded:
		return "discarded at " + where + "," + at
	case httpapi.OutcomeRedelivered:
		return "lost at the inbox, delivered again" + at
	case httpapi.OutcomeUnknown:
		return "outcome unknown"
	}
	return d.Outcome + at
}
