package outbox

import (
	"fmt"
	"strconv"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

// An operator's retry of a job starts a new run, whose results replace the failed run's results. The outbox therefore
// numbers the retries of a job; see [spool.Arrival.Retry]:
//
//	retries/<name as in first-ids/>    the number in hexadecimal; follows its file through moves, and is removed with it
const retriesName = "retries"

// RecordRetries durably gives items that the caller owns their next numbers. A number is a seq above the file's own.
func (q *Queue) RecordRetries(items []Item) error {
	if err := q.o.calls.enter(); err != nil {
		return err
	}
	defer q.o.calls.leave()
	texts := make(map[string][]byte, len(items))
	for _, it := range items {
		last, err := q.RetryOf(it)
		if err != nil {
			return err
		}
		next := max(spool.SeqAt(time.Now()), last+1, it.ID.Seq+1) // the clock may have been set back
		texts[q.o.firstIDs.nameOf(it)] = strconv.AppendUint(nil, next, 16)
	}
	return q.o.retries.write(texts)
}

// RetryOf returns the number of the last retry of a file in any queue, or 0.
func (q *Queue) RetryOf(it Item) (uint64, error) {
	if q.o.retries.isEmpty() {
		return 0, nil
	}
	text, err := q.o.retries.read(q.o.firstIDs.nameOf(it))
	if err != nil {
		return 0, fmt.Errorf("read the number of the retry: %w", err)
	}
	number, _ := strconv.ParseUint(string(text), 16, 64) // after damage, the next retry gets its number from the clock
	return number, nil
}
