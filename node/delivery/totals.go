package delivery

import (
	"regexp"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
)

// totals are what a queue has counted since the uploader was opened.
type totals struct {
	delivered, bytes uint64 // files with a receipt
	duplicates       uint64 // of delivered: flagged as possible duplicates
	times            httpapi.DeliveryTimes
	failures         map[string]uint64 // attempts, by code
}

// numbers are what an uploader counts without a lock.
type numbers struct {
	sending atomic.Int64  // requests under way
	aside   atomic.Uint64 // files set aside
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
	// mostCodes bounds the codes of one queue, which a collector of somebody else can make up.
	mostCodes = 32
	codeOther = "other"
)

var codeForm = regexp.MustCompile(`^[a-z][a-z0-9-]{0,39}$`)

func (t *totals) countFailure(code string) {
	if code == transfer.CodeCanceled { // by our own end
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

// Counts tells what was counted since the uploader was opened.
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
