package delivery

import (
	"regexp"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
)

// totals holds a queue's counters since the uploader was opened.
type totals struct {
	delivered, bytes uint64 // files with a receipt
	duplicates       uint64 // delivered files that were flagged as possible duplicates
	times            httpapi.DeliveryTimes
	failures         map[string]uint64 // failed attempts by code
}

// numbers holds an uploader's atomic counters.
type numbers struct {
	sending atomic.Int64  // requests in flight
	aside   atomic.Uint64 // dead letters created
}

func (t *totals) countReceipt(d *delivery, now time.Time) {
	t.delivered++
	if d.flagged {
		t.duplicates++
	}
	t.bytes += uint64(d.item.Size)
	t.times.Add(now.Sub(d.item.Since))
}

const (
	// mostCodes limits the distinct failure codes of a queue, because a third-party collector can
	// return arbitrary codes.
	mostCodes = 32
	codeOther = "other"
)

var codeForm = regexp.MustCompile(`^[a-z][a-z0-9-]{0,39}$`)

func (t *totals) countFailure(code string) {
	if code == transfer.CodeCanceled { // canceled locally
		return
	}
	if t.failures == nil {
		t.failures = map[string]uint64{}
	}
	if _, known := t.failures[code]; !known && (len(t.failures) >= mostCodes || !codeForm.MatchString(code)) {
		code = codeOther
	}
	t.failures[code]++
}

// Counts returns the counters since the uploader was opened.
func (u *Uploader) Counts() httpapi.OutboxCounts {
	u.mu.Lock()
	defer u.mu.Unlock()
	out := httpapi.OutboxCounts{SetAside: u.aside.Load(), Failures: map[string]uint64{}}
	for _, q := range u.queues {
		q.mu.Lock()
		out.Times.Join(q.times)
		out.PossibleDuplicates += q.duplicates
		for code, n := range q.failures {
			if _, known := out.Failures[code]; !known && len(out.Failures) >= mostCodes {
				code = codeOther
			}
			out.Failures[code] += n
		}
		q.mu.Unlock()
	}
	return out
}
