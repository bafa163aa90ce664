package inbox

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"strings"
	"time"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool"
)

// The buckets of runs. Each is created with its first entry. The package comment describes their keys.
var (
	bucketRuns    = []byte("runs")    // runRecord
	bucketHeld    = []byte("held")    // heldRecord
	bucketInputs  = []byte("inputs")  // inputRecord
	bucketOutputs = []byte("outputs") // spool.Version
	bucketResults = []byte("results") // resultRecord
)

const (
	// heldPrefix begins the name that a result has in stage/ once it belongs to a run.
	heldPrefix = "held."
	// chunkRecords is the number of records that are read or written at a time. It bounds the memory for a run of any size.
	chunkRecords = 1024
	// jobKeyBytes is the length of the key of a job.
	jobKeyBytes = 2 * len(spool.Trunk)
)

// runKey identifies a run. It begins with the key of its job, which begins with [spool.Run.Owner].
type runKey string

// heldName returns the name in stage/ of the run's result with the given path.
func (k runKey) heldName(path string) string {
	sum := sha256.Sum256([]byte(path))
	return heldPrefix + string(k) + "." + hex.EncodeToString(sum[:16])
}

func runKeyOfHeld(entry string) runKey {
	key, _, _ := strings.Cut(strings.TrimPrefix(entry, heldPrefix), ".")
	return runKey(key)
}

// runRecord describes a run that is not completely published.
type runRecord struct {
	runPlan
	Held  int       `json:"held"`            // the results that have arrived, without the last
	Moved int       `json:"moved,omitempty"` // the results that are published
	At    time.Time `json:"at"`              // when the latest result arrived
	// IsPublishing is set from R3 on. A result without a stage file is then in the inbox.
	IsPublishing bool `json:"publishing,omitempty"`
	// Rejection is the final error of one of the results, or "".
	Rejection string `json:"rejection,omitempty"`
	// IsDiscarded is set if the results are gone. The record then only rejects further results.
	IsDiscarded bool `json:"discarded,omitempty"`
}

// completes reports whether only the last result of a run is missing.
func (r runRecord) completes(run spool.Run) bool { return r.Held >= run.Results-1 }

// heldRecord describes a result that is not published yet.
type heldRecord struct {
	Key   []byte    `json:"key"` // of its item
	Row   []byte    `json:"row"`
	MTime time.Time `json:"mtime"` // as the file system has stored it
}

func (h heldRecord) row() (row, error) {
	k, err := parseLedgerKey(h.Key)
	if err != nil {
		return row{}, ledgerFault(err)
	}
	r, err := decodeRow(k, h.Row)
	return r, ledgerFault(err)
}

// inputRecord describes the newest version of an input whose publication has begun.
type inputRecord struct {
	Version spool.Version `json:"version"`
	First   spool.Input   `json:"first"`
	Pool    string        `json:"pool"`
	At      time.Time     `json:"at"`
	// Version 0.12.0 stored none of the next fields. Place is the latest placement that was not zero.
	Root     spool.InputID  `json:"root,omitempty"`
	Entry    spool.PoolSum  `json:"entry,omitempty"` // see [spool.Run.EntryPool]
	IsCopied bool           `json:"copied,omitempty"`
	Source   spool.NameSum  `json:"source,omitempty"`
	Deleted  spool.PathSums `json:"deleted,omitempty"`
	Place    placement      `json:"place,omitzero"`
	// Lanes has the latest retry of Version in each lane; see runs_lanes.go.
	Lanes map[spool.NameSum]uint64 `json:"lanes,omitempty"`
	// SucceededAt is the seq of the file that has taken the place of this deleted original, or 0.
	SucceededAt uint64 `json:"succeeded,omitempty"`
	// HasStale is set until the results of earlier versions are removed, also for the other jobs of a chain.
	HasStale bool `json:"stale,omitempty"`
}

// supersedes reports whether the inbox has begun to publish a newer version, a retry or a successor of a run's input.
func (r inputRecord) supersedes(run spool.Run) bool {
	isSucceeded := run.Version.Position.Seq < r.SucceededAt
	isRetried := run.Lane.Retry < r.retryIn(run.Lane.Inbox, run.Version)
	return isSucceeded || isRetried || r.Version.Compare(run.Version) > 0
}

// describeBeside names the input in a message about a run, and adds what distinguishes the two.
func (r inputRecord) describeBeside(run spool.Run) string {
	switch {
	case r.First.Path == "":
		return "another input"
	case r.Pool != run.Pool:
		return fmt.Sprintf("%q in the pool %s", r.First.Path, r.Pool)
	case r.First.Sender != run.First.Sender:
		return fmt.Sprintf("%q from %q", r.First.Path, r.First.Sender)
	case r.First.Path != run.First.Path:
		return fmt.Sprintf("%q", r.First.Path)
	case r.Version == run.Version:
		return fmt.Sprintf("another part of %q", r.First.Path)
	case run.IsCopied:
		return fmt.Sprintf("%q from another directory, or from before its sender was set up again", r.First.Path)
	}
	return fmt.Sprintf("another file that was sent as %q", r.First.Path)
}

// resultRecord describes a published result.
type resultRecord struct {
	Input   spool.InputID `json:"input,omitempty"`
	Branch  spool.Branch  `json:"branch,omitempty"` // "" if only the file's tag is known
	Variant spool.Branch  `json:"variant,omitempty"`
	Run     string        `json:"run,omitempty"`
	Version spool.Version `json:"version,omitzero"`
	Resent  uint64        `json:"resent,omitempty"`
	Size    int64         `json:"size"`
	Digest  spool.Digest  `json:"sha256"`
	// First takes the place of all other fields but Size and Digest in the record of a [FormerResult].
	First spool.Input `json:"first,omitzero"`
}

func (r resultRecord) isAdopted() bool { return r.Input == "" }

// outputKey returns the key that lists the result with the given path under its job.
func (r resultRecord) outputKey(path string) string {
	return string(r.Input) + string(cmp.Or(r.Variant, r.Branch)) + path
}

// ledgerFault marks an error after which the inbox must recover. It returns nil for nil.
func ledgerFault(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", spool.ErrInDoubt, err)
}

// recordChange is a part of a transaction that changes the records of runs.
type recordChange func(*bbolt.Tx) error

func recordSum(key string, value []byte) uint32 {
	return crc32.Update(crc32.Checksum([]byte(key), crcTable), crcTable, value)
}

func writeRecord[T any](tx *bbolt.Tx, bucket []byte, key string, record T) error {
	text, err := json.Marshal(record)
	if err != nil {
		return err
	}
	value := append([]byte{rowVersion}, text...)
	return putInOptionalBucket(tx, bucket, []byte(key), binary.BigEndian.AppendUint32(value, recordSum(key, value)))
}

func decodeRecord[T any](key string, value []byte) (record T, _ error) {
	end := len(value) - crcBytes
	if end < 1 || value[0] != rowVersion || binary.BigEndian.Uint32(value[end:]) != recordSum(key, value[:end]) {
		return record, fmt.Errorf("%w: the record %q has an invalid version or checksum", errCorruptRow, key)
	}
	err := json.Unmarshal(value[1:end], &record)
	return record, err
}

func readRecord[T any](tx *bbolt.Tx, bucket []byte, key string) (record T, exists bool, err error) {
	b := tx.Bucket(bucket)
	if b == nil {
		return record, false, nil
	}
	value := b.Get([]byte(key))
	if value == nil {
		return record, false, nil
	}
	record, err = decodeRecord[T](key, value)
	return record, err == nil, err
}

func deleteRecord(tx *bbolt.Tx, bucket []byte, key string) error {
	if b := tx.Bucket(bucket); b != nil {
		return b.Delete([]byte(key))
	}
	return nil
}

// updateRecord applies change to a record, or to the zero value if there is none.
func updateRecord[T any](tx *bbolt.Tx, bucket []byte, key string, change func(*T)) error {
	record, _, err := readRecord[T](tx, bucket, key)
	if err != nil {
		return err
	}
	change(&record)
	return writeRecord(tx, bucket, key, record)
}

// getRecord is readRecord in a transaction of its own. An error is a ledgerFault.
func getRecord[T any](l *ledger, bucket []byte, key string) (record T, exists bool, _ error) {
	err := l.db.View(func(tx *bbolt.Tx) (err error) {
		record, exists, err = readRecord[T](tx, bucket, key)
		return err
	})
	return record, exists, ledgerFault(err)
}

// rawRecord is an entry of a bucket.
type rawRecord struct {
	key   string
	value []byte
}

// recordsFrom returns up to n entries that have a prefix, beginning at the key from.
func (l *ledger) recordsFrom(bucket []byte, prefix, from string, n int) (records []rawRecord, _ error) {
	err := l.db.View(func(tx *bbolt.Tx) error {
		b := tx.Bucket(bucket)
		if b == nil {
			return nil
		}
		c := b.Cursor()
		for k, v := c.Seek([]byte(from)); k != nil && bytes.HasPrefix(k, []byte(prefix)) && len(records) < n; k, v = c.Next() {
			records = append(records, rawRecord{string(k), bytes.Clone(v)})
		}
		return nil
	})
	return records, ledgerFault(err)
}

// pruneCursor goes through a bucket again and again, a few entries at a time.
type pruneCursor struct{ last string }

// next returns up to n entries.
func (c *pruneCursor) next(l *ledger, bucket []byte, n int) ([]rawRecord, error) {
	records, err := l.recordsFrom(bucket, "", c.last+"\x00", n)
	c.last = "" // the next call starts over, unless there may be more entries
	if n > 0 && len(records) == n {
		c.last = records[n-1].key
	}
	return records, err
}

// eachChunk visits the entries that have a prefix, in the order of their keys. No transaction is open during a visit.
func (l *ledger) eachChunk(bucket []byte, prefix string, visit func([]rawRecord) error) error {
	for from := prefix; ; {
		records, err := l.recordsFrom(bucket, prefix, from, chunkRecords)
		if err != nil || len(records) == 0 {
			return err
		}
		if err := visit(records); err != nil || len(records) < chunkRecords {
			return err
		}
		from = records[len(records)-1].key + "\x00"
	}
}

// eachRecord is like eachChunk for single, decoded records.
func eachRecord[T any](l *ledger, bucket []byte, prefix string, visit func(key string, record T) error) error {
	return l.eachChunk(bucket, prefix, func(chunk []rawRecord) error {
		for _, raw := range chunk {
			record, err := decodeRecord[T](raw.key, raw.value)
			if err != nil {
				return ledgerFault(err)
			}
			if err := visit(raw.key, record); err != nil {
				return err
			}
		}
		return nil
	})
}

// importResults imports the records of published results from the ledger of a former directory. The operator may have
// moved the files too. A record that this ledger has stays, so the import may be repeated.
func (l *ledger) importResults(from *ledger) error {
	for _, bucket := range [][]byte{bucketResults, bucketOutputs, bucketLanes, bucketInputs} {
		err := from.eachChunk(bucket, "", func(chunk []rawRecord) error {
			return l.db.Update(func(tx *bbolt.Tx) error { return addMissing(tx, bucket, chunk) })
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func addMissing(tx *bbolt.Tx, bucket []byte, records []rawRecord) error {
	b, err := tx.CreateBucketIfNotExists(bucket)
	if err != nil {
		return err
	}
	for _, r := range records {
		if b.Get([]byte(r.key)) != nil {
			continue
		}
		if err := b.Put([]byte(r.key), r.value); err != nil {
			return err
		}
	}
	return nil
}
