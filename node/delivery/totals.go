package delivery

import (
	"maps"
	"regexp"
	"slices"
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
	histogram        Histogram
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
	t.histogram.add(now.Sub(d.item.Since))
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

// Totals are the counters of a queue or an uploader since the uploader was opened.
type Totals struct {
	Delivered          uint64            // files that a collector has acknowledged
	DeliveredBytes     uint64            // size of those files
	PossibleDuplicates uint64            // delivered files that were flagged as possible duplicates
	DeadLetters        uint64            // dead letters created; counted only for the uploader
	Failures           map[string]uint64 // failed attempts by code
	Times              Histogram         // from a file's claim to its receipt
}

func (t *totals) export() Totals {
	return Totals{Delivered: t.delivered, DeliveredBytes: t.bytes, PossibleDuplicates: t.duplicates, Failures: maps.Clone(t.failures), Times: t.histogram}
}

// Totals returns the sum of the counters of all queues.
func (u *Uploader) Totals() Totals {
	c := u.Counts()
	sum := Totals{DeadLetters: c.SetAside, Failures: c.Failures, PossibleDuplicates: c.PossibleDuplicates}
	for _, s := range u.Status() {
		sum.Delivered += s.Totals.Delivered
		sum.DeliveredBytes += s.Totals.DeliveredBytes
		sum.Times.merge(s.Totals.Times)
	}
	return sum
}

// HistogramBounds returns the inclusive upper bounds of a Histogram's buckets, in seconds.
func HistogramBounds() []float64 { return slices.Clone(histogramBounds[:]) }

var histogramBounds = [...]float64{.01, .1, .5, 1, 5, 15, 60, 5 * 60, 15 * 60, 3600, 4 * 3600, 24 * 3600}

// Histogram counts durations.
type Histogram struct {
	// Counts has one bucket for each of [HistogramBounds], and one for longer durations. The buckets
	// are not cumulative.
	Counts [len(histogramBounds) + 1]uint64
	Sum    float64 // in seconds
}

// add counts a duration. A negative duration, caused by a clock adjustment, counts as 0.
func (h *Histogram) add(d time.Duration) {
	seconds := max(0, d.Seconds())
	i, _ := slices.BinarySearch(histogramBounds[:], seconds)
	h.Counts[i]++
	h.Sum += seconds
}

func (h *Histogram) merge(other Histogram) {
	for i, n := range other.Counts {
		h.Counts[i] += n
	}
	h.Sum += other.Sum
}
