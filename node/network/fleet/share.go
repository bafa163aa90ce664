package fleet

import (
	"context"
	"encoding/json"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// maxBatchBytes keeps a request well below the limit for the body of an admin request.
const maxBatchBytes = 256 << 10

// ShareLoop sends all records to another member, and then their changes, until ctx ends. It pauses
// between two requests, so that one request carries the changes of many sites. It repeats what a failed
// request contained. The caller starts a new loop when that member restarts.
func (b *Book) ShareLoop(ctx context.Context, pause time.Duration, send func(context.Context, []httpapi.SiteRecord) error) {
	var sent uint64
	var backoff retry.Backoff
	for ctx.Err() == nil {
		records, serial, changed := b.since(sent)
		if err := sendInBatches(ctx, records, send); err != nil {
			b.log.Debug("cannot share the sites with another member", "err", err)
			await.Sleep(ctx, max(pause, backoff.Next(retry.Control)))
			continue
		}
		backoff.Reset()
		if sent = serial; len(records) > 0 {
			await.Sleep(ctx, pause)
		}
		select {
		case <-ctx.Done():
		case <-changed:
		}
	}
}

func sendInBatches(ctx context.Context, records []httpapi.SiteRecord, send func(context.Context, []httpapi.SiteRecord) error) error {
	first, size := 0, 0
	for i, r := range records {
		encoded, err := json.Marshal(r)
		if err != nil {
			return err
		}
		if size += len(encoded); size < maxBatchBytes && i < len(records)-1 {
			continue
		}
		if err := send(ctx, records[first:i+1]); err != nil {
			return err
		}
		first = i + 1
		size = 0
	}
	return nil
}
