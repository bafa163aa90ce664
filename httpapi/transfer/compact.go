package transfer

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"math"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// This file holds the encoder of compact batches, and both ends of their response. The package
// comment describes the format.

const (
	compactType        = "application/vnd.bucket-relay.batch"
	compactResultsType = "application/vnd.bucket-relay.results"
	// positionsType is compactType for a batch with flagPosition. A collector without that flag rejects the whole batch.
	positionsType = compactType + "; positions=1"
	// acceptedBatches is the value of Accept-Post that announces compact batches.
	acceptedBatches = batchType + ", " + compactType
)

// The flags of a file's record.
const (
	flagCluster = 1 << iota
	flagHops
	flagSettled
	flagMTime
	flagPossibleDuplicate
	flagPosition
	flagExecutable
	knownFlags = 1<<iota - 1
)

const (
	// maxGroupedBytes is the size up to which a file shares its digest with others. Both ends hash
	// such a file a second time, and a larger file gains little from saving 32 bytes.
	maxGroupedBytes = 2 << 10
	// maxGroupFiles limits a group. A collector holds a group in memory until it has checked the
	// digest, and a broken connection loses the incomplete group.
	maxGroupFiles = 32
	// maxFieldBytes limits a string in a record.
	maxFieldBytes = maxPartHeader
)

// fileList hashes the ids, sizes and digests of several files. Its sum stands for all of them.
type fileList struct {
	hash  hash.Hash
	entry []byte
}

func newFileList() *fileList { return &fileList{hash: sha256.New()} }

func (l *fileList) add(id string, size int64, digest *spool.Digest) {
	l.entry = append(binary.AppendUvarint(appendString(l.entry[:0], id), uint64(size)), digest[:]...)
	l.hash.Write(l.entry)
}

func (l *fileList) sum() spool.Digest { return spool.Digest(l.hash.Sum(nil)) }

// compactWriter builds the framing of a compact batch.
type compactWriter struct {
	*batch
	previous link.Offer // the record that the next one refers to
}

// newCompactBatch is like newBatch for the compact format. It reads the small files to check them
// against their digests. A file that fails the check stays out of the groups, so that the collector
// rejects only that file.
func newCompactBatch(offers []link.Offer) *batch {
	w := compactWriter{batch: &batch{offers: offers, frame: make([]byte, 0, 64*len(offers))}}
	grouped := loadSmallFiles(offers)
	for i := 0; i < len(offers); {
		n := 0
		for n < maxGroupFiles && i+n < len(offers) && grouped[i+n] {
			n++
		}
		if n < 2 {
			w.appendSingle(offers[i])
			i++
			continue
		}
		w.appendGroup(offers[i : i+n])
		i += n
	}
	w.frame = append(w.frame, 0)
	w.ends = append(w.ends, len(w.frame))
	w.size += int64(len(w.frame))
	return w.batch
}

// loadSmallFiles reports which small files match their digests. It replaces a body that is not in
// memory with a copy, so that the bytes that were checked are the bytes that are sent.
func loadSmallFiles(offers []link.Offer) (intact []bool) {
	intact = make([]bool, len(offers))
	scratch := make([]byte, maxGroupedBytes)
	for i, o := range offers {
		if o.Size > maxGroupedBytes {
			continue
		}
		content := scratch[:o.Size]
		if _, err := io.ReadFull(io.NewSectionReader(o.Body, 0, o.Size), content); err != nil {
			continue // the error recurs when the file is sent
		}
		if _, inMemory := o.Body.(*bytes.Reader); !inMemory {
			offers[i].Body = bytes.NewReader(bytes.Clone(content))
		}
		intact[i] = sha256.Sum256(content) == *o.Digest
	}
	return intact
}

func (w *compactWriter) appendSingle(o link.Offer) {
	w.frame = append(append(w.frame, 1), o.Digest[:]...)
	w.appendRecord(o)
}

func (w *compactWriter) appendGroup(offers []link.Offer) {
	list := newFileList()
	for _, o := range offers {
		list.add(o.Key, o.Size, o.Digest)
	}
	sum := list.sum()
	w.frame = append(append(w.frame, byte(len(offers))), sum[:]...)
	for _, o := range offers {
		w.appendRecord(o)
	}
}

// appendRecord appends the fields that precede a file's content.
func (w *compactWriter) appendRecord(o link.Offer) {
	flagsAt := len(w.frame)
	b := append(w.frame, 0)
	b = appendDelta(b, w.previous.Key, o.Key)
	b = appendDelta(b, w.previous.Name, o.Name)
	b = binary.AppendUvarint(b, uint64(o.Size))
	if o.Cluster != w.previous.Cluster {
		b[flagsAt] |= flagCluster
		b = appendString(b, o.Cluster)
	}
	if o.Hops != w.previous.Hops {
		b[flagsAt] |= flagHops
		b = appendString(b, o.Hops)
	}
	if len(o.Settled) > 0 {
		b[flagsAt] |= flagSettled
		b = appendString(b, formatWatermarks(o.Settled))
	}
	if isValidMTime(o.MTime) {
		b[flagsAt] |= flagMTime
		b = binary.AppendUvarint(binary.AppendVarint(b, o.MTime.Unix()), uint64(o.MTime.Nanosecond()))
	}
	if o.Executable {
		b[flagsAt] |= flagExecutable
	}
	if o.PossibleDuplicate {
		b[flagsAt] |= flagPossibleDuplicate
	}
	if !o.Position.IsZero() {
		b[flagsAt] |= flagPosition
		b = appendDelta(b, w.previous.Position.String(), o.Position.String())
	}
	w.frame = b
	w.previous = o
	w.ends = append(w.ends, len(b))
	w.size += o.Size
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// appendDelta appends s as the length of the prefix that it shares with previous, and the rest.
func appendDelta(b []byte, previous, s string) []byte {
	shared := 0
	for shared < min(len(previous), len(s), math.MaxUint8) && previous[shared] == s[shared] {
		shared++
	}
	return appendString(append(b, byte(shared)), s[shared:])
}

// fitsCompact reports whether every field of the offers is within the limits of the compact format. The format has no
// flags for Wins, IDSeed and the fields of jobs, because a collector of 0.12.0 would reject the whole batch.
func fitsCompact(offers []link.Offer) bool {
	const markBytes = 35 // the longest text of a watermark, with its separator
	for _, o := range offers {
		describesJob := o.Run != nil || o.Retry != 0 || o.Resent != 0 || o.Deleted != ""
		needsHeaders := o.Wins || o.IDSeed != "" || describesJob
		if needsHeaders || max(len(o.Name), len(o.Hops), len(o.Settled)*markBytes) > maxFieldBytes {
			return false
		}
	}
	return true
}

// compactTypeOf returns the Content-Type of a compact batch.
func compactTypeOf(offers []link.Offer) string {
	if slices.ContainsFunc(offers, func(o link.Offer) bool { return !o.Position.IsZero() }) {
		return positionsType
	}
	return compactType
}

// summary is the first line of the response to a compact batch. It is the receipt for all files
// that were published now and under their own names. Each other file has a line of its own.
type summary struct {
	Files      int          `json:"files"`            // how many files have a result, counted from the first
	Listed     []int        `json:"listed,omitempty"` // the indexes of the files with their own lines, ascending
	SHA256     spool.Digest `json:"sha256"`           // the sum of a fileList of the receipts that are not listed
	Collector  string       `json:"collector"`
	Durability string       `json:"durability"`
}

// encodeCompactResults returns the response to a compact batch.
func encodeCompactResults(collector string, results []spool.Result) []byte {
	s := summary{Files: len(results), Collector: collector, Durability: DurabilityGroup}
	list := newFileList()
	var listed []spool.Result
	for i, result := range results {
		r := &results[i].Receipt
		isPublishedNow := result.Err == nil && !r.Duplicate && !r.Superseded
		if isPublishedNow && r.PublishedAs == r.Name && r.Beside == "" {
			list.add(r.ID, r.Size, &r.SHA256)
			continue
		}
		s.Listed = append(s.Listed, i)
		listed = append(listed, result)
	}
	s.SHA256 = list.sum()
	line, _ := json.Marshal(s) // strings and numbers always marshal
	return append(append(line, '\n'), encodeResults(listed)...)
}

// decodeCompactResults is like decodeResults for the response to a compact batch. It derives the
// unlisted receipts from the offers, but only if the collector's digest covers exactly their ids,
// sizes and digests. After an error it returns no results.
func decodeCompactResults(r io.Reader, offers []link.Offer) ([]spool.Result, error) {
	lines := bufio.NewReaderSize(r, maxResponseBytes)
	line, err := lines.ReadSlice('\n')
	if err != nil {
		return nil, fmt.Errorf("summary of the batch response: %w", err)
	}
	var s summary
	if err := json.Unmarshal(line, &s); err != nil {
		return nil, fmt.Errorf("summary of the batch response: %w", err)
	}
	if len(s.Listed) > len(offers) {
		return nil, fmt.Errorf("the batch response lists %d results for %d files", len(s.Listed), len(offers))
	}
	listed, err := decodeResults(lines, len(s.Listed))
	if err != nil {
		return nil, err
	}
	if s.Files < 0 || s.Files > len(offers) || len(listed) != len(s.Listed) {
		return nil, errors.New("the batch response has the wrong number of results")
	}
	results := make([]spool.Result, s.Files)
	list := newFileList()
	for i, o := range offers[:s.Files] {
		if len(listed) > 0 && s.Listed[0] == i {
			results[i] = listed[0]
			listed = listed[1:]
			s.Listed = s.Listed[1:]
			continue
		}
		list.add(o.Key, o.Size, o.Digest)
		results[i].Receipt = spool.Receipt{
			ID:          o.Key,
			Name:        o.Name,
			PublishedAs: o.Name,
			Size:        o.Size,
			SHA256:      *o.Digest,
			Collector:   s.Collector,
			Durability:  s.Durability,
		}
	}
	if len(listed) > 0 || list.sum() != s.SHA256 {
		return nil, errors.New("the receipt of the batch does not match the files that were sent")
	}
	return results, nil
}
