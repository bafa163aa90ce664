package receiving

import (
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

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
