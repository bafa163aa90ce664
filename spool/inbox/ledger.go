package inbox

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool"
)

// The buckets of ledger.db. The package comment describes their content.
var (
	bucketMeta       = []byte("meta")
	bucketPrepared   = []byte("prepared")
	bucketDelivered  = []byte("delivered")
	bucketExpiry     = []byte("expiry")
	bucketWatermarks = []byte("marks")
)

// sweepRows limits the rows that one transaction deletes, so that settling a long epoch does not
// delay waiting groups.
const sweepRows = 10_000

// rowState is the state of an item in the ledger.
type rowState int

const (
	rowNone      rowState = iota
	rowPrepared           // in stage/, or in the inbox
	rowDelivered          // durably published
	rowSettled            // covered by a watermark; the row is gone
)

// ledger is the durable record of published items. Reads may run concurrently with a write. Writes
// are serialized.
type ledger struct {
	db     *guardedDB
	commit func(write func() error) error // wraps each write, for monitoring and tests
}

// ledgerWrite holds the changes of one transaction. applyWrite applies prepare, undo, forget, watermarks
// and delivered in that order, and then drops expired and settled rows.
type ledgerWrite struct {
	prepare    []row               // rows to insert or rewrite as PREPARED
	undo       []itemKey           // PREPARED rows to delete without delivering them
	forget     []itemKey           // DELIVERED rows to delete
	watermarks map[epochKey]uint64 // new watermarks; each must be higher than the stored one
	delivered  []row               // S9: from PREPARED to DELIVERED, unless a watermark covers the row
	sweep      []epochKey          // epochs that may have rows below their watermark
	now        time.Time           // rows that have expired by this time are dropped
	times      []byte              // stored in the meta bucket; see unread.encodeTimes
	location   []byte              // stored in the meta bucket; see checkContinuity
	processed  []byte              // stored in the meta bucket; see recordProcessed

	owners  map[spool.SpoolID]owner       // new or changed bindings of outbox ids
	tags    tagWrite                      // of the rows in prepare
	tallies map[spool.SpoolID]spool.Tally // including the rows in prepare
	records []recordChange                // of results
}

func (w *ledgerWrite) empty() bool {
	rows := len(w.prepare) + len(w.undo) + len(w.forget) + len(w.delivered)
	return rows+len(w.watermarks)+len(w.sweep)+len(w.tallies)+len(w.tags.put)+len(w.records) == 0
}

// write commits w and returns the epochs of w.sweep and w.watermarks that still have rows to drop.
// After an error it is unknown whether w was committed, so the caller must reopen the ledger to
// find out. Other writes may be attempted before the ledger is reopened.
func (l *ledger) write(w ledgerWrite) (left []epochKey, err error) {
	err = l.commit(func() error {
		return l.db.Update(func(tx *bbolt.Tx) error {
			left, err = applyWrite(tx, w)
			return err
		})
	})
	if err != nil {
		return nil, fmt.Errorf("ledger: %w", err)
	}
	return left, nil
}

func applyWrite(tx *bbolt.Tx, w ledgerWrite) ([]epochKey, error) {
	prepared := tx.Bucket(bucketPrepared)
	for _, r := range w.prepare {
		if err := prepared.Put(r.key.ledgerKey(), r.encode()); err != nil {
			return nil, err
		}
	}
	if err := errors.Join(storeNumber(tx, w.prepare), storeOwners(tx, w.owners),
		storeTags(tx, w.tags), storeTallies(tx, w.tallies)); err != nil {
		return nil, err
	}
	if err := errors.Join(putMeta(tx, metaTimes, w.times),
		putMeta(tx, metaLocation, w.location), putMeta(tx, metaProcessed, w.processed)); err != nil {
		return nil, err
	}
	for _, k := range w.undo {
		if err := prepared.Delete(k.ledgerKey()); err != nil {
			return nil, err
		}
	}
	for _, k := range w.forget {
		if err := tx.Bucket(bucketDelivered).Delete(k.ledgerKey()); err != nil {
			return nil, err
		}
	}
	for e, seq := range w.watermarks {
		if err := tx.Bucket(bucketWatermarks).Put(e.bytes(), encodeWatermark(e, seq)); err != nil {
			return nil, err
		}
		w.sweep = append(w.sweep, e)
	}
	if err := storeLast(tx, w.delivered); err != nil {
		return nil, err
	}
	for _, r := range w.delivered {
		if err := deliver(tx, r); err != nil {
			return nil, err
		}
	}
	for _, change := range w.records {
		if err := change(tx); err != nil {
			return nil, err
		}
	}
	if err := expire(tx, w.now); err != nil {
		return nil, err
	}
	return sweep(tx, w.sweep)
}

// putMeta stores a value in the meta bucket, unless the value is nil.
func putMeta(tx *bbolt.Tx, key, value []byte) error {
	if value == nil {
		return nil
	}
	return tx.Bucket(bucketMeta).Put(key, value)
}

// putInOptionalBucket stores a value in a bucket that is created with its first entry.
func putInOptionalBucket(tx *bbolt.Tx, name, key, value []byte) error {
	bucket, err := tx.CreateBucketIfNotExists(name)
	if err != nil {
		return err
	}
	return bucket.Put(key, value)
}

// deliver performs S9. It keeps no row for a plain upload, which cannot be looked up again, or for
// an item that has been settled meanwhile.
func deliver(tx *bbolt.Tx, r row) error {
	key := r.key.ledgerKey()
	if err := tx.Bucket(bucketPrepared).Delete(key); err != nil {
		return err
	}
	switch r.key.kind {
	case keyPlain:
		return nil
	case keyItem:
		seq, ok, err := getWatermark(tx, r.key.epoch())
		isSettled := ok && r.key.id().Seq <= seq
		if err != nil || isSettled {
			return err
		}
	case keyForeign:
		if err := tx.Bucket(bucketExpiry).Put(expiryKey(r), nil); err != nil {
			return err
		}
	}
	r.provenance = Provenance{At: r.provenance.At} // see Taken.Arrived
	return tx.Bucket(bucketDelivered).Put(key, r.encode())
}

// expiryKey returns a row's key in the expiry bucket, which sorts by time: seconds (8) | ledger
// key.
func expiryKey(r row) []byte {
	return append(binary.BigEndian.AppendUint64(nil, uint64(r.expires.Unix())), r.key.ledgerKey()...)
}

// expire drops expired rows. If an idempotency key was used again after it expired, its new row has
// a later entry in the expiry bucket, and the old entry does not drop that row.
func expire(tx *bbolt.Tx, now time.Time) error {
	index := tx.Bucket(bucketExpiry)
	var keys [][]byte
	c := index.Cursor()
	for k, _ := c.First(); len(k) > 8 && len(keys) < sweepRows; k, _ = c.Next() {
		if int64(binary.BigEndian.Uint64(k)) > now.Unix() {
			break
		}
		keys = append(keys, bytes.Clone(k))
	}
	for _, k := range keys {
		if err := index.Delete(k); err != nil {
			return err
		}
		key, err := parseLedgerKey(k[8:])
		if err != nil {
			return err
		}
		r, ok, err := getRow(tx, bucketDelivered, key)
		if err != nil {
			return err
		}
		if !ok || !bytes.Equal(expiryKey(r), k) {
			continue
		}
		if err := tx.Bucket(bucketDelivered).Delete(k[8:]); err != nil {
			return err
		}
	}
	return nil
}

// sweep drops the DELIVERED rows that a watermark covers, and returns the epochs that it did not
// finish. PREPARED rows are in another bucket and are never dropped here.
func sweep(tx *bbolt.Tx, epochs []epochKey) (left []epochKey, err error) {
	budget := sweepRows
	for _, e := range epochs {
		seq, ok, err := getWatermark(tx, e)
		if err != nil {
			return left, err
		}
		if !ok {
			continue
		}
		keys, done := covered(tx, e, seq, budget)
		for _, k := range keys {
			if err := tx.Bucket(bucketDelivered).Delete(k); err != nil {
				return left, err
			}
		}
		budget -= len(keys)
		if !done {
			left = append(left, e)
		}
	}
	return left, nil
}

// covered lists at most n delivered rows of an epoch up to seq.
func covered(tx *bbolt.Tx, e epochKey, seq uint64, n int) (keys [][]byte, done bool) {
	prefix := append([]byte{byte(keyItem)}, e.bytes()...)
	c := tx.Bucket(bucketDelivered).Cursor()
	for k, _ := c.Seek(prefix); bytes.HasPrefix(k, prefix); k, _ = c.Next() {
		if binary.BigEndian.Uint64(k[len(prefix):]) > seq {
			break
		}
		if len(keys) == n {
			return keys, false
		}
		keys = append(keys, bytes.Clone(k))
	}
	return keys, true
}

func getWatermark(tx *bbolt.Tx, e epochKey) (seq uint64, ok bool, err error) {
	v := tx.Bucket(bucketWatermarks).Get(e.bytes())
	if v == nil {
		return 0, false, nil
	}
	seq, err = decodeWatermark(e, v)
	return seq, err == nil, err
}

func getRow(tx *bbolt.Tx, bucket []byte, k itemKey) (row, bool, error) {
	v := tx.Bucket(bucket).Get(k.ledgerKey())
	if v == nil {
		return row{}, false, nil
	}
	r, err := decodeRow(k, v)
	return r, err == nil, err
}

// find looks up an item. It ignores a row that has expired by now.
func (l *ledger) find(k itemKey, now time.Time) (r row, state rowState, err error) {
	err = l.db.View(func(tx *bbolt.Tx) error {
		r, state, err = findRow(tx, k, now)
		return err
	})
	if err != nil {
		return row{}, rowNone, fmt.Errorf("ledger: %w", err)
	}
	return r, state, nil
}

func findRow(tx *bbolt.Tx, k itemKey, now time.Time) (row, rowState, error) {
	r, ok, err := getRow(tx, bucketPrepared, k)
	if err != nil {
		return row{}, rowNone, err
	}
	if ok {
		return r, rowPrepared, nil
	}
	r, ok, err = getRow(tx, bucketDelivered, k)
	if err != nil {
		return row{}, rowNone, err
	}
	isCurrent := r.expires.IsZero() || r.expires.After(now)
	if ok && isCurrent {
		return r, rowDelivered, nil
	}
	if k.kind != keyItem {
		return r, rowNone, nil
	}
	// One transaction stores a watermark and drops its rows, so both must be read in one
	// transaction too. The index is updated only after the commit.
	seq, ok, err := getWatermark(tx, k.epoch())
	if ok && k.id().Seq <= seq {
		return r, rowSettled, nil
	}
	return r, rowNone, err
}

// prepared returns the PREPARED rows. They belong to the last groups, so there are at most a few
// thousand.
func (l *ledger) prepared() (rows map[itemKey]row, err error) {
	rows = map[itemKey]row{}
	err = l.db.View(func(tx *bbolt.Tx) error {
		return tx.Bucket(bucketPrepared).ForEach(func(k, v []byte) error {
			key, err := parseLedgerKey(k)
			if err != nil {
				return err
			}
			rows[key], err = decodeRow(key, v)
			return err
		})
	})
	return rows, err
}

// epochs returns all epochs that have a watermark or a row. The result sweep lists the epochs that
// still have DELIVERED rows at or below their watermark. The method seeks from epoch to epoch
// instead of reading every row.
func (l *ledger) epochs() (all map[epochKey]epoch, sweep []epochKey, err error) {
	all = map[epochKey]epoch{}
	err = l.db.View(func(tx *bbolt.Tx) error {
		err := tx.Bucket(bucketWatermarks).ForEach(func(k, v []byte) error {
			e, ok := parseEpochKey(k)
			if !ok {
				return fmt.Errorf("%w: invalid watermark key %x", errCorruptRow, k)
			}
			seq, err := decodeWatermark(e, v)
			all[e] = epoch{watermark: seq}
			return err
		})
		if err != nil {
			return err
		}
		for _, bucket := range [][]byte{bucketPrepared, bucketDelivered} {
			err := eachEpoch(tx.Bucket(bucket), func(first, last spool.ID) {
				k := idKey(first).epoch()
				e := all[k]
				if string(bucket) == string(bucketDelivered) && first.Seq <= e.watermark {
					sweep = append(sweep, k)
				}
				e.highestSeq = max(e.highestSeq, last.Seq)
				all[k] = e
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
	return all, sweep, err
}

// eachEpoch calls visit with the first and the last id of each epoch that has rows.
func eachEpoch(rows *bbolt.Bucket, visit func(first, last spool.ID)) error {
	c := rows.Cursor()
	for k, _ := c.Seek([]byte{byte(keyItem)}); k != nil && k[0] == byte(keyItem); {
		first, err := parseLedgerKey(k)
		if err != nil {
			return err
		}
		end := first.id()
		end.Seq = spool.Closed
		beyond := append(idKey(end).ledgerKey(), 0)
		before := c.Prev
		if k, _ = c.Seek(beyond); k == nil {
			before = c.Last
		}
		k, _ = before()
		last, err := parseLedgerKey(k)
		if err != nil {
			return err
		}
		visit(first.id(), last.id())
		k, _ = c.Seek(beyond)
	}
	return nil
}

// close waits for reads in flight and closes the file.
func (l *ledger) close() error { return l.db.Close() }

// importFrom atomically imports the watermarks and DELIVERED rows of another ledger. The parameter
// published holds the rows of files that were published but may still be PREPARED in that ledger.
// They are imported as DELIVERED too. The other PREPARED rows are skipped: their senders have no
// receipt and will retry. If withRows is false, only the watermarks and owners are imported.
func (l *ledger) importFrom(from *ledger, published []row, withRows bool) (err error) {
	defer faultsAsPanics()()
	defer func() {
		if recovered := recover(); recovered != nil {
			err = fmt.Errorf("%v", recovered)
		}
	}()
	return l.db.Update(func(tx *bbolt.Tx) error {
		return from.db.View(func(old *bbolt.Tx) error {
			if err := storeOwners(tx, readOwners(old)); err != nil {
				return err
			}
			if !withRows {
				return importWatermarks(tx, old)
			}
			for _, r := range published {
				if err := deliver(tx, r); err != nil {
					return err
				}
			}
			return errors.Join(importWatermarks(tx, old), importDelivered(tx, old))
		})
	})
}

func importWatermarks(tx, old *bbolt.Tx) error {
	return old.Bucket(bucketWatermarks).ForEach(func(k, v []byte) error {
		e, ok := parseEpochKey(k)
		if !ok {
			return fmt.Errorf("%w: invalid watermark key %x", errCorruptRow, k)
		}
		seq, err := decodeWatermark(e, v)
		if err != nil {
			return err
		}
		have, ok, err := getWatermark(tx, e)
		isCovered := ok && have >= seq
		if err != nil || isCovered {
			return err
		}
		return tx.Bucket(bucketWatermarks).Put(bytes.Clone(k), bytes.Clone(v))
	})
}

func importDelivered(tx, old *bbolt.Tx) error {
	return old.Bucket(bucketDelivered).ForEach(func(k, v []byte) error {
		if tx.Bucket(bucketPrepared).Get(k) != nil || tx.Bucket(bucketDelivered).Get(k) != nil {
			return nil
		}
		key, err := parseLedgerKey(k)
		if err != nil {
			return err
		}
		r, err := decodeRow(key, v)
		if err != nil {
			return err
		}
		return deliver(tx, r)
	})
}
