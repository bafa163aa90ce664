package inbox

import (
	"fmt"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Forget durably deletes the ledger's record of published files that their consumer has lost. Their state
// becomes [spool.ProcessingUnknown], so senders that retain them deliver them again. Forget ignores an id
// without a record. It reads the whole ledger, so pass all ids in one call.
//
// Errors: ErrUnavailable, ErrIO, ErrClosed.
func (in *Inbox) Forget(ids []spool.TrackingID) error {
	if err := in.enterAvailable(); err != nil {
		return err
	}
	defer in.index.leave()
	keys, err := in.ledger.Load().keysOf(ids)
	if err != nil {
		return fmt.Errorf("%w: %w", spool.ErrIO, err)
	}
	return in.forgetKeys(keys)
}

func (in *Inbox) forgetKeys(keys []itemKey) (err error) {
	p := in.publisher
	p.workMu.Lock()
	defer p.workMu.Unlock()
	if err := in.index.unavailableErr(); err != nil {
		return err
	}
	if err = p.commit(nil); err == nil { // S9 of the last group would otherwise restore its rows
		err = in.write(ledgerWrite{forget: keys})
	}
	if err != nil {
		p.fail(err)
		return fmt.Errorf("%w: %w", spool.ErrIO, err)
	}
	return nil
}

// keysOf returns the item keys of the rows that have one of the tracking ids.
func (l *ledger) keysOf(ids []spool.TrackingID) (keys []itemKey, err error) {
	wanted := make(map[spool.TrackingID]bool, len(ids))
	for _, id := range ids {
		wanted[id] = true
	}
	collect := func(ledgerKey, _ []byte) error {
		if !wanted[spool.NewTrackingID(ledgerKey)] {
			return nil
		}
		k, err := parseLedgerKey(ledgerKey)
		keys = append(keys, k)
		return err
	}
	err = l.db.View(func(tx *bbolt.Tx) error {
		if err := tx.Bucket(bucketPrepared).ForEach(collect); err != nil {
			return err
		}
		return tx.Bucket(bucketDelivered).ForEach(collect)
	})
	return keys, err
}
