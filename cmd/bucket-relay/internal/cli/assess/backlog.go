package assess

import (
	"cmp"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// WorstStatus derives a spool's status from its targets and rejected files, for nodes of version
// 0.2.0, which report no status.
func WorstStatus(s httpapi.Spool) string {
	if len(s.Rejected) > 0 {
		return httpapi.StatusStuck
	}
	var conditions []spool.Condition
	for _, t := range s.Targets {
		if t.Queued+t.InFlight > 0 {
			conditions = append(conditions, t.Condition())
		}
	}
	return string(spool.Worst(conditions...).Status)
}

// Backlog sums up a node's outboxes, and the files in its inboxes that wait for `each`.
type Backlog struct {
	Files      int     `json:"files"`
	Dead       int     `json:"dead"`
	OldestS    float64 `json:"oldest_s"` // of the files that should be moving
	WarnAfterS float64 `json:"warn_after_s"`
	Where      string  `json:"where,omitempty"` // the spool or queue of the oldest file
	// Retained counts the files that are delivered and not processed. They are not part of Files.
	Retained httpapi.Retained `json:"retained,omitzero"`

	Cause spool.Condition
}

// BacklogOf finds the oldest file that should be moving. Files that an operator holds back by a
// filter, a pause or a send window do not count.
func BacklogOf(spools []httpapi.Spool, queues []httpapi.Queue) (b Backlog) {
	consider := func(ageS float64, where string, cause spool.Condition) {
		if ageS > b.OldestS {
			b.OldestS, b.Where, b.Cause = ageS, where, cause
		}
	}
	for _, q := range queues {
		lateS := q.OldestS // an older node reports nothing else
		if q.LateS != nil {
			lateS = *q.LateS
		}
		consider(lateS, "the queue "+q.Label()+" of the outbox "+q.Spool, q.Condition())
	}
	for _, s := range spools {
		b.Dead += s.Dead
		if e := s.Each; e != nil {
			b.Files += e.Backlog
			consider(e.BacklogS, "the inbox "+cmp.Or(s.CollectorName, s.Name), s.Condition())
		}
		if s.Kind != httpapi.KindOutbox {
			continue
		}
		b.Files, b.Retained = b.Files+s.Queued+s.InFlight, b.Retained.Plus(s.Retained)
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
