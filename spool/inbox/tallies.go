package inbox

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"sync"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool"
)

// bucketTallies is created with its first entry.
var bucketTallies = []byte("tallies")

// tallies holds the durable tally of each outbox that states one. A read of the ledger could see a commit that is not
// synced yet, and a power cut would then look like a rollback. Safe for concurrent use.
type tallies struct {
	mu       sync.Mutex
	byOutbox map[spool.SpoolID]spool.Tally // nil until the ledger is open
}

// Tally returns the tally of an outbox, which covers every receipt so far. The result ok is false unless the inbox
// replaces files and was opened. Tally does not access the disk.
func (in *Inbox) Tally(outbox spool.SpoolID) (_ spool.Tally, ok bool) {
	tally, isLoaded := in.tallies.of(outbox)
	return tally, isLoaded && in.cfg.isMirror()
}

// CountIdentical durably adds files that a comparison has confirmed to the tally of an outbox. The sender will not send
// them, so a return to an earlier snapshot must show in the tally. confirmed is as in [spool.Arrival].
func (in *Inbox) CountIdentical(outbox spool.SpoolID, confirmed spool.Tally, files int) error {
	if !in.cfg.isMirror() {
		return nil
	}
	if err := in.enterAvailable(); err != nil {
		return err
	}
	defer in.index.leave()
	return in.publisher.runBetweenGroups(func() error {
		tally, _ := in.tallies.of(outbox)
		tally = tally.Reconcile(confirmed)
		tally.Files += int64(files)
		return in.publisher.write(ledgerWrite{tallies: map[spool.SpoolID]spool.Tally{outbox: tally}})
	})
}

// of returns the tally of an outbox, and reports whether the tallies were loaded from the ledger.
func (t *tallies) of(outbox spool.SpoolID) (_ spool.Tally, isLoaded bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byOutbox[outbox], t.byOutbox != nil
}

// after returns the tallies that change with a group.
func (t *tallies) after(group []*staging) (changed map[spool.SpoolID]spool.Tally) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range group {
		if s.arrival.Confirmed == nil || s.row.key.kind != keyItem {
			continue
		}
		if changed == nil {
			changed = map[spool.SpoolID]spool.Tally{}
		}
		outbox := s.row.key.id().Spool
		tally, isChanged := changed[outbox]
		if !isChanged {
			tally = t.byOutbox[outbox]
		}
		tally = tally.Reconcile(*s.arrival.Confirmed) // first, so that a new file cannot stand in for a lost file
		tally.Files++
		changed[outbox] = tally
	}
	return changed
}

func (t *tallies) recordCommit(committed map[spool.SpoolID]spool.Tally) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.Copy(t.byOutbox, committed)
}

// load reads the tallies of a durable ledger. It skips a damaged tally, whose sender then refills the inbox.
func (t *tallies) load(l *ledger) error {
	all := map[spool.SpoolID]spool.Tally{}
	err := l.db.View(func(tx *bbolt.Tx) error {
		bucket := tx.Bucket(bucketTallies)
		if bucket == nil {
			return nil
		}
		return bucket.ForEach(func(k, v []byte) error {
			if tally, ok := decodeTally(k, v); ok {
				all[spool.SpoolID(k)] = tally
			}
			return nil
		})
	})
	if err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.byOutbox = all
	return nil
}

func storeTallies(tx *bbolt.Tx, all map[spool.SpoolID]spool.Tally) error {
	for outbox, tally := range all {
		if err := putInOptionalBucket(tx, bucketTallies, outbox[:], encodeTally(outbox[:], tally)); err != nil {
			return fmt.Errorf("store the tally of outbox %s: %w", outbox, err)
		}
	}
	return nil
}

func encodeTally(outbox []byte, t spool.Tally) []byte {
	b := binary.BigEndian.AppendUint64([]byte{rowVersion}, uint64(t.Rollbacks))
	b = binary.BigEndian.AppendUint64(b, uint64(t.Files))
	return binary.BigEndian.AppendUint32(b, crc32.Update(crc32.Checksum(outbox, crcTable), crcTable, b))
}

func decodeTally(outbox, value []byte) (t spool.Tally, ok bool) {
	if len(outbox) != len(spool.SpoolID{}) || len(value) != 1+8+8+crcBytes {
		return t, false
	}
	t = spool.Tally{Rollbacks: int64(binary.BigEndian.Uint64(value[1:])), Files: int64(binary.BigEndian.Uint64(value[9:]))}
	return t, bytes.Equal(encodeTally(outbox, t), value)
}
