package inbox

import (
	"errors"
	"fmt"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Discard durably deletes and forgets the named files that are unread, withdrawn or await a retry, because their
// sender has cancelled them. It needs no [Config.Worker]. See [Inbox.Act] for readsInPlace.
//
// Errors: as for [Inbox.States], and ErrInFlight.
func (in *Inbox) Discard(keys []string, readsInPlace bool) error {
	if err := in.enterAvailable(); err != nil {
		return err
	}
	defer in.index.leave()
	if !in.cfg.AcknowledgeProcessed {
		return fmt.Errorf("%w: the inbox does not acknowledge processed files", errors.ErrUnsupported)
	}
	items, err := parseItemKeys(keys)
	if err != nil {
		return err
	}
	return in.changeFiles(items, func(rows []row) error { return in.removeUnread(rows, readsInPlace, in.cfg.Discarded) })
}

// TrackingIDs returns the tracking id that a file with each idempotency key has. It reads no ledger, so it also works
// after a watermark has passed the file. Errors: ErrIdempotencyKey.
func TrackingIDs(keys []string) ([]spool.TrackingID, error) {
	ids := make([]spool.TrackingID, len(keys))
	for i, key := range keys {
		k, err := parseKey(key)
		if err != nil {
			return nil, err
		}
		ids[i] = k.trackingID()
	}
	return ids, nil
}
