package notify

import (
	"maps"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
)

// journalAge is how long a journal keeps a recovery. A member that is absent for longer may repeat it.
const journalAge = 30 * 24 * time.Hour

// journal has one webhook's last event for each problem of the network, whichever member has sent it. The other members
// read it. Safe for concurrent use.
type journal struct {
	mu        sync.Mutex
	sent      map[string]sentEvent // by id
	alarming  []string             // ids
	throttled bool
}

type sentEvent struct {
	content string
	at      time.Time
}

// newJournal returns a journal with the problems that an earlier run knew. They count as older than any other event.
func newJournal(known []Event) *journal {
	j := &journal{sent: map[string]sentEvent{}}
	j.record(known, time.Now().Add(-journalAge))
	return j
}

// record notes that the webhook has received events.
func (j *journal) record(events []Event, at time.Time) {
	for _, e := range events {
		if e.isOfNetwork() {
			j.put(e.ID, sentEvent{e.content(), at})
		}
	}
}

// merge adds the events of another member's journal that are later than this one's.
func (j *journal) merge(sent map[string]httpapi.SentEvent, now time.Time) {
	for id, e := range sent {
		j.put(id, sentEvent{e.State, now.Add(-time.Duration(e.AgeMS) * time.Millisecond)})
	}
}

func (j *journal) put(id string, e sentEvent) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !e.at.Before(j.sent[id].at) {
		j.sent[id] = e
	}
}

// last returns the content of the last event with an id, or "" if there was none.
func (j *journal) last(id string) string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.sent[id].content
}

// observe records the member's current state, and forgets old recoveries.
func (j *journal) observe(now time.Time, problems tracker, throttled bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.alarming = nil
	j.throttled = throttled
	for id, p := range problems {
		if p.phase != recovered && !p.restored && p.event.isOfNetwork() {
			j.alarming = append(j.alarming, id)
		}
	}
	maps.DeleteFunc(j.sent, func(_ string, e sentEvent) bool {
		return e.content == string(StatusRecovered) && now.Sub(e.at) > journalAge
	})
}

// report returns the journal for another member.
func (j *journal) report() httpapi.Notified {
	j.mu.Lock()
	defer j.mu.Unlock()
	out := httpapi.Notified{HasWebhook: true, Throttled: j.throttled, Alarming: j.alarming, Sent: map[string]httpapi.SentEvent{}}
	for id, e := range j.sent {
		out.Sent[id] = httpapi.SentEvent{State: e.content, AgeMS: time.Since(e.at).Milliseconds()}
	}
	return out
}

// content returns the parts of an event whose change makes the tracker report its problem again.
func (e Event) content() string {
	switch {
	case e.Status == StatusStuck && e.Kind == string(health.KindSite):
		return string(e.Status) + " " + digest(e.siteCause())
	case e.Status == StatusRecovered || e.Deadline.IsZero():
		return string(e.Status)
	}
	return string(e.Status) + " " + e.Deadline.Format(time.RFC3339)
}
