package receiving

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// recorder records an inbox's published files in the history.
type recorder struct {
	history          *history.Log // may be nil
	collector, queue string
	asksToRetain     bool // the inbox has acknowledge: processed
	isWorker         bool
}

// published implements inbox.Config.Published.
func (r recorder) published(all []inbox.Publication) {
	if r.history.Keeps() {
		r.history.Record(r.eventsOf(all))
	}
}

// recovered implements inbox.Config.Recovered.
func (r recorder) recovered(last inbox.Publication, unconfirmed []inbox.Publication) {
	r.history.Reconcile(r.eventOf(last), r.eventsOf(unconfirmed))
}

// formerResults implements inbox.Config.FormerResults.
func (r recorder) formerResults(ctx context.Context, visit func(inbox.FormerResult) error) error {
	return r.history.EachResult(ctx, r.collector, func(e history.Event) error {
		input := spool.Input{Sender: e.InputSender, Path: e.Input}
		return visit(inbox.FormerResult{Path: cmp.Or(e.As, e.Name), Size: e.Size, Digest: e.SHA, Input: input})
	})
}

// removed implements inbox.Config.Removed.
func (r recorder) removed(all []inbox.Publication) { r.withdrawn(all, "another worker has it") }

// discarded implements inbox.Config.Discarded.
func (r recorder) discarded(all []inbox.Publication) { r.withdrawn(all, "its sender has cancelled it") }

func (r recorder) withdrawn(all []inbox.Publication, reason string) {
	if !r.history.Keeps() {
		return
	}
	events := r.eventsOf(all)
	for i, e := range events {
		events[i] = history.Event{
			At:     time.Now(),
			Kind:   history.Withdrawn,
			Name:   e.Name,
			As:     e.As,
			ID:     e.ID,
			Size:   e.Size,
			Spool:  e.Spool,
			Queue:  e.Queue,
			Reason: reason,
		}
	}
	r.history.Record(events)
}

func (r recorder) eventsOf(all []inbox.Publication) []history.Event {
	events := make([]history.Event, len(all))
	for i, p := range all {
		events[i] = r.eventOf(p)
	}
	return events
}

// eventOf returns the event of a publication. The last hop counts as the sender only if it has the network
// key, whose holder can act as any node, or if the network has no key, so that no better answer exists.
func (r recorder) eventOf(p inbox.Publication) history.Event {
	from := p.Sender
	e := history.Event{
		At:                p.At,
		Kind:              history.Received,
		Name:              p.Name,
		ID:                p.ID,
		Size:              p.Size,
		SHA:               p.SHA256,
		Spool:             r.collector,
		Queue:             r.queue,
		Verified:          from.Proof == spool.ProofMember || from.Proof == spool.ProofToken,
		Peer:              from.Node,
		Sender:            from.Name,
		Token:             from.Token,
		Hops:              p.Hops,
		PossibleDuplicate: p.PossibleDuplicate,
		MTime:             history.Seconds(p.MTime),
		Superseded:        p.Superseded,
		Winner:            p.Winner,
	}
	if r.asksToRetain {
		_, err := spool.ParseID(p.ID) // only an outbox retains files
		e.Retained = err == nil
		e.Worker = r.isWorker
	}
	if p.Run != nil {
		e.Input = p.Run.First.Path
		e.InputSender = p.Run.First.Sender
		e.Via = p.Run.Via.Path
	}
	if p.PublishedAs != p.Name {
		e.As = p.PublishedAs
	}
	i := strings.LastIndexByte(p.Hops, ',')
	if last := strings.TrimSpace(p.Hops[i+1:]); from.Proof == spool.ProofMember || from.Proof == spool.ProofUnavailable || last == from.Node {
		e.Peer = last
		e.Hops = p.Hops[:max(i, 0)]
	}
	return e
}

// Arrival describes a published file for [Config.Arrived].
type Arrival struct {
	Collector string
	Node      string // id of the sending node; "" if it is unknown
	Site      string // the name that the sender's token was issued for; may be empty
	Bytes     int64
}

// publishedFunc returns the function for inbox.Config.Published. It records the files in the history and in
// the collector's retentionObserver, and reports each to [Config.Arrived].
func (in *Inboxes) publishedFunc(r *role, record recorder) func([]inbox.Publication) {
	senderOf := func(p inbox.Publication) string { return in.names.of(p.Sender, "", record.eventOf(p).Peer) }
	return func(all []inbox.Publication) {
		record.published(all)
		for _, p := range all {
			r.recordPublished(p, senderOf)
			if in.cfg.Arrived != nil {
				in.cfg.Arrived(Arrival{Collector: record.collector, Node: record.eventOf(p).Peer, Site: p.Sender.Name, Bytes: p.Size})
			}
		}
	}
}

func (r *role) recordPublished(p inbox.Publication, senderOf func(inbox.Publication) string) {
	if r.acknowledgesProcessed() {
		r.retention.published(p, senderOf)
	}
	if r.cfg.Worker {
		r.outcomes.published(p)
	}
	if r.cache != nil {
		r.recordUpload(p.ID)
	}
}

// takeOver implements transfer.CollectorConfig.TakeOver.
func (r *role) takeOver(q spool.Takeover) (spool.Matches, error) {
	if r.stalled.Load() {
		return spool.Matches{}, errInboxStalled
	}
	return r.inbox.Load().TakeOver(q)
}

// takenOver implements inbox.Config.TakenOver.
func (r recorder) takenOver(all []inbox.Publication) {
	if !r.history.Keeps() {
		return
	}
	events := r.eventsOf(all)
	for i := range events {
		events[i].TakenOver = true
	}
	r.history.Record(events)
}
