package transfer

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"io"
	"math"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// This file holds the encoder of compact batches. The package comment describes the format.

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
// flags for Wins, IDSeed and Run, because an older collector would reject the whole batch.
func fitsCompact(offers []link.Offer) bool {
	const markBytes = 35 // the longest text of a watermark, with its separator
	for _, o := range offers {
		needsHeaders := o.Wins || o.IDSeed != "" || o.Run != nil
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
