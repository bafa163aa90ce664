package query

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/spool"
)

// HistoryReader lists the deliveries in one node's history. It is safe for concurrent use.
type HistoryReader struct {
	Name, NodeID string       // of this node
	History      *history.Log // may be nil
	// NodeNames returns the names of the known nodes by id.
	NodeNames func() map[string]string
}

// Page returns a page of the node's records. It returns ErrInvalid for an unknown cursor.
func (r HistoryReader) Page(ctx context.Context, f httpapi.HistoryFilter, after string, limit int) (httpapi.HistoryPage, error) {
	out := httpapi.HistoryPage{Node: httpapi.HistoryNode{Name: r.Name, NodeID: r.NodeID}}
	if !r.History.Keeps() {
		out.Node.Gap = "keeps no history; check its history_size and its log"
		return out, nil
	}
	pattern, err := spool.ParsePattern(f.Match)
	if err != nil {
		return out, fmt.Errorf("%w: %w", httpapi.ErrInvalid, err)
	}
	names := r.NodeNames()
	isReceiver := receiverFilter(f.To, names)
	page, err := r.History.Deliveries(ctx, history.Selection{
		Since: f.Since,
		Until: f.Until,
		Matches: func(e history.Event) bool {
			if e.Repeated && e.Taken.Before(f.Since) { // the file may have been published before the period; its collector knows when
				return false
			}
			if f.To != "" { // the caller may know a receiver that this node cannot name
				if d := r.deliveryOf(e, names); d.Receiver != "" && !isReceiver(d) {
					return false
				}
			}
			isInCluster := f.Cluster == "" || strings.HasPrefix(e.Queue, f.Cluster+"@")
			return isInCluster && matchesEitherName(pattern, e.Name, e.As)
		},
	}, after, limit)
	switch {
	case errors.Is(err, history.ErrCursor):
		return out, fmt.Errorf("%w: after: want the field next of the previous page", httpapi.ErrInvalid)
	case err != nil:
		out.Node.Gap = "cannot read its history: " + err.Error()
		page.Next = ""
	case page.Overtaken:
		out.Node.Gap = "removed its oldest events while they were being listed"
	case after == "" && !page.FromStart:
		out.Node.Gap = coverageGap(f.Since, page.CompleteSince)
	}
	if !page.CompleteSince.IsZero() {
		out.Node.Since = new(page.CompleteSince.UTC())
	}
	out.Next = page.Next
	out.Node.FromStart = page.FromStart
	out.Node.Missed = history.DroppedEvents(page.Gaps)
	for _, g := range page.Gaps {
		addGap(&out.Node, g.String())
		out.Node.Gaps = append(out.Node.Gaps, httpapi.HistoryGap{From: bound(g.From), Until: bound(g.Until), Cause: g.Cause})
	}
	outcomes := r.History.Outcomes(ctx, page.Events)
	withdrawn := r.History.Withdrawals(ctx, page.Events)
	for i, e := range page.Events {
		d := r.deliveryOf(e, names)
		d.Moved = withdrawn[i] || hasLeftWorker(e, outcomes[i])
		if e.Kind == history.Delivered && e.Retained {
			setOutcome(&d, e, outcomes[i])
			if outcomes[i].Kind == "" && f.Outcome != "" && !strings.Contains(out.Node.Gap, outcomeGap) {
				addGap(&out.Node, outcomeGap)
			}
		}
		matchesAny := f.Outcome == httpapi.AnyOutcome && d.Outcome != ""
		if f.Outcome == "" || d.Outcome == f.Outcome || matchesAny {
			out.Deliveries = append(out.Deliveries, d)
		}
	}
	return out, nil
}

const outcomeGap = "could not search its history for some outcomes; --outcome unknown lists these deliveries"

// hasLeftWorker reports whether a result of [history.Log.Outcomes] shows that a worker's file has gone elsewhere. A
// sender that was killed during the move has recorded only the new worker's confirmation.
func hasLeftWorker(delivered, latest history.Event) bool {
	isElsewhere := latest.Kind == history.Moved || (latest.Kind == history.Delivered && latest.Queue != delivered.Queue)
	return isElsewhere && (delivered.Worker || latest.Worker)
}

// setOutcome adds the result of [history.Log.Outcomes] to a delivery.
func setOutcome(d *httpapi.Delivery, delivered, latest history.Event) {
	switch {
	case latest.Kind.IsOutcome():
		d.Outcome = string(latest.Kind)
		d.OutcomeTime = bound(latest.At)
		d.OutcomeReason = latest.Reason
	case latest.Kind == history.Delivered && latest.Queue == delivered.Queue && latest.At.Equal(delivered.At):
		d.Outcome = httpapi.OutcomePending
	case latest.Kind == history.Delivered && !latest.Repeated:
		d.Outcome = httpapi.OutcomeRedelivered
		d.OutcomeTime = bound(latest.At)
	default:
		d.Outcome = httpapi.OutcomeUnknown
	}
}

// bound returns a time in UTC, or nil if it is zero.
func bound(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	return new(t.UTC())
}

// coverageGap describes a history that begins after the requested time.
func coverageGap(requested, begins time.Time) string {
	switch {
	case requested.IsZero():
	case begins.IsZero():
		return "has an empty history, which does not cover the requested period"
	case begins.After(requested):
		return "has history only since " + begins.UTC().Format(time.DateTime) + " UTC, which does not cover the requested period"
	}
	return ""
}

func (r HistoryReader) deliveryOf(e history.Event, names map[string]string) httpapi.Delivery {
	d := httpapi.Delivery{
		Time:              e.At.UTC(),
		Name:              e.Name,
		PublishedAs:       e.As,
		Size:              e.Size,
		Sender:            r.Name,
		SenderVerified:    true,
		ID:                e.ID,
		RecordedBy:        r.Name,
		PossibleDuplicate: e.PossibleDuplicate,
		Retained:          e.Retained,
		Repeated:          e.Retained && e.Repeated,
		Superseded:        e.Superseded,
		TakenOver:         e.TakenOver,
	}
	d.Cluster, d.Collector, _ = strings.Cut(e.Queue, "@")
	d.ReceiverID = e.Peer
	if names[e.Peer] != e.Peer {
		d.Receiver = names[e.Peer]
	}
	if e.Kind == history.Received {
		d.Receiver = r.Name
		d.ReceiverID = r.NodeID
		d.Sender = e.SenderName(names)
		d.SenderVerified = e.Verified
		d.Token = e.Token
		d.ClaimedHops = e.UnverifiedHops(names)
		if e.Token != "" && e.Sender == "" && e.Peer == r.NodeID { // a site may not know the name that the members list it under
			d.Sender = e.Peer
		}
	}
	if e.MTime != 0 {
		d.Modified = bound(time.Unix(e.MTime, 0))
	}
	if e.SHA != (spool.Digest{}) {
		d.SHA256 = e.SHA.String()
	}
	return d
}
