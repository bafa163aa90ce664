package fleet

import (
	"maps"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	// clockTolerance is the largest offset of a clock that counts as correct.
	clockTolerance = 5 * time.Minute
	// farAhead is the offset from which a site is stuck. It rejects every token and certificate that expires that soon.
	farAhead = 24 * time.Hour
)

// clockOffset returns the offset of a site's clock in seconds, or 0 if it is correct.
func clockOffset(c httpapi.SiteContact) int64 {
	if offset := time.Until(c.Clock); !c.Clock.IsZero() && offset.Abs() > clockTolerance {
		return int64(offset.Round(time.Minute) / time.Second)
	}
	return 0
}

// RecordClock records the clock of a site that presents only its token, because its certificate seems to have expired.
// The node id is unproven, so the call changes only a record with the same token, and creates none.
func (b *Book) RecordClock(c httpapi.SiteContact) {
	offset := clockOffset(c)
	if offset == 0 || c.Caller.Token == "" {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	switch e := b.entries[c.NodeID]; {
	case e != nil && e.Token == c.Caller.Token:
		b.touchLocked(c.NodeID).ClockOffsetS = offset
		e.EveryMS = max(e.EveryMS, c.Every.Milliseconds()) // a poll without a report can outlast the heartbeat
	case e == nil && c.Caller.Site != "":
		if b.uncertified == nil {
			b.uncertified = map[string]httpapi.SiteRecord{}
		}
		b.uncertified[c.Caller.Token] = httpapi.SiteRecord{NodeID: c.NodeID, Contact: time.Now(), ClockOffsetS: offset}
	}
}

// addUncertified adds the sites whose clocks have been wrong since they joined. It forgets those that have stopped
// polling, or whose token has a record by now.
func (b *Book) addUncertified(to map[string]Receiver) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.uncertified, func(_ string, r httpapi.SiteRecord) bool {
		return time.Since(r.Contact) > missedContacts*httpapi.MaxWait
	})
	if len(b.uncertified) == 0 {
		return
	}
	for _, e := range b.entries {
		delete(b.uncertified, e.Token)
	}
	for token, r := range b.uncertified {
		if _, listed := to[r.NodeID]; !listed {
			to[r.NodeID] = Receiver{Token: token, Contact: r.Contact, ClockOffsetS: r.ClockOffsetS}
		}
	}
}

// clockCondition reports a site whose clock is far ahead. A clock that is behind does no harm, because a site then uses
// the members' time.
func clockCondition(s httpapi.Site) spool.Condition {
	if s.Silent || time.Duration(s.ClockOffsetS)*time.Second < farAhead {
		return spool.Condition{}
	}
	return spool.Stuck(spool.CodeClock, s.ClockText()+", so valid certificates can look expired there, which stops its files", s.ClockRemedy())
}
