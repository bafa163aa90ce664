package inbox

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A file's absence proves that it was processed only while the inbox is continuous: the ledger and the
// directory are the originals, and the collector has used no other ledger meanwhile. After a break in
// continuity, the inbox forgets the absent files, unless they were already processed at its last Close.
//
// The ledger stores the identities of the directory and of ledger.db. They include the inode's generation, because inode
// numbers are reused. They exclude the device number and the ctime, which a reboot or chown -R changes. A ledger without
// identities counts as continuous.
//
// The senders deliver the forgotten files again, out of order. Restoring the order would duplicate the later files.

// The ledger's meta keys for continuity. The package comment describes their values.
var (
	metaLocation  = []byte("location")
	metaProcessed = []byte("processed")
)

const (
	continuityVersion = 1
	// maxRowsAtClose limits the rows whose files Close looks for, so that a backlog does not delay a shutdown.
	maxRowsAtClose = 10_000
	// rowsPerCheck limits the rows that are in memory while their files are looked for.
	rowsPerCheck = 10_000
)

// The causes of a break in continuity.
const (
	causeAway    = "the collector has used another inbox directory meanwhile"
	causeCopied  = "the inbox directory or its ledger is a copy, or was restored from a backup"
	causeNoStage = ".relay/stage was removed, and may have held recalled files"
)

// location identifies the directory and the file in which a ledger was last open.
type location struct {
	Version     byte
	Dir, Ledger disk.Identity
}

// checkContinuity forgets the absent files if the inbox is not continuous, and records its location in the
// same transaction. It runs after recovery, before the inbox accepts files or queries. cause is a break that the
// caller knows of, or "".
func (in *Inbox) checkContinuity(cause string) error {
	if !in.cfg.AcknowledgeProcessed {
		return nil
	}
	l := in.ledger.Load()
	now, locationErr := in.currentLocation()
	stored, err := l.continuityRecord(metaLocation)
	if err := errors.Join(locationErr, err); err != nil {
		return err
	}
	var was location
	_, err = binary.Decode(stored, binary.BigEndian, &was)
	hasLocation := err == nil // a new ledger has none, and neither has a ledger of version 0.5.0
	switch {
	case cause != "":
	case hasLocation && !(was.Dir.Matches(now.Dir) && was.Ledger.Matches(now.Ledger)):
		cause = causeCopied
	case hasLocation:
		return nil
	}
	var w ledgerWrite
	w.location, err = binary.Append(nil, binary.BigEndian, now)
	if err != nil {
		return err
	}
	if cause != "" && !in.cfg.JournalIsProof {
		w.forget, err = in.unaccountedFiles()
		if err != nil {
			return fmt.Errorf("%s, and its files cannot be checked: %w", cause, err)
		}
	}
	_, err = l.write(w)
	if len(w.forget) == 0 && disk.IsFull(err) {
		return nil // a full disk does not prevent the start, and the next start records the location
	}
	if err != nil {
		return err
	}
	if len(w.forget) > 0 {
		in.log.Warn("files are missing from the inbox and may not have been processed; senders that retain them deliver them again as possible duplicates",
			"files", len(w.forget), "cause", cause)
	}
	return nil
}

// currentLocation omits the directory's inode number if the next mount may change it. That is so in an overlay
// of different file systems, which is recognized by a file that has another device than its directory.
func (in *Inbox) currentLocation() (location, error) {
	dir, dirErr := disk.IdentityOf(in.dirs.root, ".")
	file, fileErr := disk.IdentityOf(in.dirs.relay, ledgerFile)
	parent, parentErr := in.dirs.relay.Self()
	child, childErr := in.dirs.relay.Stat(ledgerFile)
	if parent.Dev != child.Dev {
		dir.Inode = 0
	}
	return location{continuityVersion, dir, file}, errors.Join(dirErr, fileErr, parentErr, childErr)
}

// unaccountedFiles returns the files that look processed, but were not processed at the last Close.
func (in *Inbox) unaccountedFiles() (keys []itemKey, err error) {
	l := in.ledger.Load()
	stored, err := l.continuityRecord(metaProcessed)
	if err != nil {
		return nil, err
	}
	accounted := map[itemKey]bool{}
	for b := range slices.Chunk(stored[min(1, len(stored)):], len(itemKey{}.ledgerKey())) {
		if k, err := parseLedgerKey(b); err == nil {
			accounted[k] = true
		}
	}
	for after := (itemKey{}); ; {
		rows, err := l.deliveredAfter(after, rowsPerCheck)
		if err != nil || len(rows) == 0 {
			return keys, err
		}
		after = rows[len(rows)-1].key
		absent, err := in.processedAmong(slices.DeleteFunc(rows, func(r row) bool { return accounted[r.key] }))
		if err != nil {
			return nil, err
		}
		keys = append(keys, absent...)
	}
}

// recordProcessed stores which files are processed when the inbox closes. Their senders may not have asked
// yet, and a complete copy of the inbox would otherwise get those files again. The inbox is stopped.
func (in *Inbox) recordProcessed() error {
	if !in.cfg.AcknowledgeProcessed || in.index.unavailableErr() != nil {
		return nil
	}
	l := in.ledger.Load()
	rows, err := l.deliveredAfter(itemKey{}, maxRowsAtClose)
	if err != nil {
		return err
	}
	keys, err := in.processedAmong(rows)
	if err != nil || len(keys) == 0 {
		return err
	}
	if err := in.dirs.checkInPlace(); err != nil {
		return err
	}
	w := ledgerWrite{processed: []byte{continuityVersion}}
	for _, k := range keys {
		w.processed = append(w.processed, k.ledgerKey()...)
	}
	_, err = l.write(w)
	return err
}

// processedAmong returns the item keys of the rows whose files States would report as processed.
func (in *Inbox) processedAmong(rows []row) (keys []itemKey, err error) {
	rows = slices.DeleteFunc(rows, func(r row) bool { return in.index.isSettled(r.key) })
	states, err := in.statesOf(rows)
	for i, s := range states {
		if s.State == spool.ProcessingDone {
			keys = append(keys, rows[i].key)
		}
	}
	return keys, err
}

// continuityRecord returns the value of a meta key, or nil if it is missing or has another version.
func (l *ledger) continuityRecord(key []byte) (value []byte, err error) {
	err = l.db.View(func(tx *bbolt.Tx) error {
		if v := tx.Bucket(bucketMeta).Get(key); firstByte(v) == continuityVersion {
			value = bytes.Clone(v)
		}
		return nil
	})
	return value, err
}

// deliveredAfter returns the first n DELIVERED rows after an item key. The zero key precedes all rows.
func (l *ledger) deliveredAfter(after itemKey, n int) (rows []row, err error) {
	err = l.db.View(func(tx *bbolt.Tx) error {
		c := tx.Bucket(bucketDelivered).Cursor()
		for k, v := c.Seek(append(after.ledgerKey(), 0)); k != nil && len(rows) < n; k, v = c.Next() {
			key, err := parseLedgerKey(k)
			if err != nil {
				return err
			}
			r, err := decodeRow(key, v)
			if err != nil {
				return err
			}
			rows = append(rows, r)
		}
		return nil
	})
	return rows, err
}
