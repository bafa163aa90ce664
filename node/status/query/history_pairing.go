package query

import (
	"crypto/sha256"
	"fmt"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// maxHeld is how many deliveries may follow the collector's record of a retained file before that record is
// listed without an outcome.
const maxHeld = 20_000

// pairing combines the collector's and the sender's record of each delivery. It keeps the earlier record.
// Only the sender knows the outcome of a retained file, so the collector's record waits for the sender's.
type pairing struct {
	listed   recentSet
	numbered recentSet // the records that publicationOf has numbered
	held     []heldDelivery
	waiting  map[deliveryKey]*httpapi.Delivery // the elements of held that lack the sender's record
}

type heldDelivery struct {
	*httpapi.Delivery
	key deliveryKey
}

// add takes the next record from the source with the given index. An id that no outbox has issued is always
// new, because such a sender has no history and may use an idempotency key again.
func (p *pairing) add(d httpapi.Delivery, source int) {
	if d.Moved { // the file is listed for the worker that has kept it
		return
	}
	if _, err := spool.ParseID(d.ID); err != nil {
		p.held = append(p.held, heldDelivery{Delivery: &d})
		return
	}
	key := keyOf(d, p.publicationOf(d, source))
	lacksOutcome := d.Retained && d.Outcome == ""
	if p.listed.add(key) {
		p.held = append(p.held, heldDelivery{&d, key})
		if lacksOutcome {
			if p.waiting == nil {
				p.waiting = map[deliveryKey]*httpapi.Delivery{}
			}
			p.waiting[key] = &d
		}
	} else if first := p.waiting[key]; first != nil && !lacksOutcome {
		first.Retained = d.Retained
		first.Outcome = d.Outcome
		first.OutcomeTime = d.OutcomeTime
		first.OutcomeReason = d.OutcomeReason
		delete(p.waiting, key)
	}
}

// publicationOf numbers the publications of a file at one collector from 0. A retained file is published
// again if the inbox is lost. A node that both sends and collects has two records of each publication.
func (p *pairing) publicationOf(d httpapi.Delivery, source int) (n int) {
	for d.Retained && !d.Repeated && !p.numbered.add(keyOf(d, n, source, d.Outcome == "")) {
		n++
	}
	return n
}

// release yields the held deliveries up to the first that waits, and further until at most limit are left. It
// returns false if yield does.
func (p *pairing) release(limit int, yield func(httpapi.Delivery) bool) bool {
	for len(p.held) > limit || (len(p.held) > 0 && p.waiting[p.held[0].key] == nil) {
		first := p.held[0]
		p.held[0] = heldDelivery{}
		p.held = p.held[1:]
		delete(p.waiting, first.key)
		if !yield(*first.Delivery) {
			return false
		}
	}
	return true
}

// deliveryKey is a hash of what identifies a delivery or one of its records.
type deliveryKey [12]byte

func keyOf(d httpapi.Delivery, further ...any) deliveryKey {
	sum := sha256.Sum256(fmt.Appendln([]byte(d.ID+" "+d.Collector+" "), further...))
	return deliveryKey(sum[:])
}

// recentDeliveries is how many deliveries a recentSet remembers at least. Clock skew or a lost receipt
// separates the two records of a delivery. If more deliveries lie between them, both are listed.
const recentDeliveries = 200_000

// recentSet remembers the latest keys in two generations.
type recentSet struct{ current, previous map[deliveryKey]struct{} }

// add reports whether a key is new.
func (s *recentSet) add(key deliveryKey) bool {
	_, inCurrent := s.current[key]
	if _, inPrevious := s.previous[key]; inCurrent || inPrevious {
		return false
	}
	if s.current == nil || len(s.current) >= recentDeliveries {
		s.previous = s.current
		s.current = map[deliveryKey]struct{}{}
	}
	s.current[key] = struct{}{}
	return true
}
