package delivery

import (
	"regexp"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// Totals are the counters of a queue or an uploader since the uploader was opened.
type Totals struct {
	Delivered          uint64            // files that a collector has acknowledged
	DeliveredBytes     uint64            // size of those files
	Patched            uint64            // delivered files that were sent as patches
	SavedBytes         uint64            // size of those files minus the size of their patches
	PossibleDuplicates uint64            // delivered files that were flagged as possible duplicates
	Superseded         uint64            // delivered files of which the inbox had a newer version
	Moved              uint64            // delivered files that have then moved to another worker, once for each move
	DeadLetters        uint64            // dead letters created; counted only for the uploader
	Failures           map[string]uint64 // failed attempts by code
	Times              spool.DeliveryTimes
}

// Totals returns the sum of the counters of all queues.
func (u *Uploader) Totals() Totals {
	u.mu.Lock()
	defer u.mu.Unlock()
	sum := Totals{DeadLetters: u.events.dead.Load(), Failures: map[string]uint64{}}
	sum.merge(&u.retirement.totals)
	for _, q := range u.queues {
		q.addTotalsTo(&sum)
	}
	return sum
}

func (q *queue) addTotalsTo(sum *Totals) {
	q.mu.Lock()
	defer q.mu.Unlock()
	sum.merge(&q.totals)
}

func (t *Totals) countDelivery(f *file, now time.Time) {
	t.Delivered++
	t.DeliveredBytes += uint64(f.item.Size)
	if f.patch.saved > 0 {
		t.Patched++
		t.SavedBytes += uint64(f.patch.saved)
	}
	if f.flagged {
		t.PossibleDuplicates++
	}
	t.Times.Add(now.Sub(f.item.Since))
}

func (t *Totals) countMove(f *file) {
	t.Moved++
	if f.flagged {
		t.PossibleDuplicates++
	}
}

// A third-party collector can return arbitrary codes, and each code becomes a metric label. Codes
// beyond maxCodes and malformed codes are therefore counted as codeOther.
const (
	maxCodes  = 32
	codeOther = "other"
)

var validCode = regexp.MustCompile(`^[a-z][a-z0-9-]{0,39}$`)

// countFailure counts n failed attempts. An attempt that the uploader canceled is not a failure.
func (t *Totals) countFailure(code string, n uint64) {
	if code == link.CodeCanceled {
		return
	}
	if t.Failures == nil {
		t.Failures = map[string]uint64{}
	}
	if _, known := t.Failures[code]; !known && (len(t.Failures) >= maxCodes || !validCode.MatchString(code)) {
		code = codeOther
	}
	t.Failures[code] += n
}

func (t *Totals) merge(other *Totals) {
	t.Delivered += other.Delivered
	t.DeliveredBytes += other.DeliveredBytes
	t.Patched += other.Patched
	t.SavedBytes += other.SavedBytes
	t.PossibleDuplicates += other.PossibleDuplicates
	t.Superseded += other.Superseded
	t.Moved += other.Moved
	t.Times.Join(other.Times)
	for code, n := range other.Failures {
		t.countFailure(code, n)
	}
}
