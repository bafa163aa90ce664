package transfer

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

var (
	// errCompact is returned when the framing of a compact batch is broken, so that no further files
	// can be found.
	errCompact = fmt.Errorf("%w: malformed compact batch", httpapi.ErrBadHeader)
	// errGroupDigest is the error of every file in a group whose digest does not match.
	errGroupDigest = fmt.Errorf("%w: a group of files in the batch does not match its digest", spool.ErrDigest)
)

// compactReader splits a compact batch into files. It implements partReader. Every offer that it
// returns has a digest: the sender's own for a single file, or a computed one for a file whose group
// has been checked.
type compactReader struct {
	in      *bufio.Reader
	err     error        // the first error of the framing or the body; final
	last    recordFields // of the previous record
	hopsErr error        // why last.hops is invalid
	group   []record     // the files of the current group that have not been returned yet
	buffer  []byte       // holds the content of group
	content io.LimitedReader
}

// recordFields are the strings that a record may take from the previous one.
type recordFields struct{ key, name, cluster, hops, position string }

// record is one file of a compact batch.
type record struct {
	offer   link.Offer
	err     error  // why this file is rejected
	content []byte // only in a group
}

func newCompactReader(r io.Reader) *compactReader {
	return &compactReader{in: bufio.NewReaderSize(r, 64<<10)}
}

// nextPart implements partReader.
func (r *compactReader) nextPart() (o link.Offer, rejected, err error) {
	if _, err := io.Copy(io.Discard, r); err != nil {
		return o, nil, err
	}
	if len(r.group) == 0 {
		count := int(r.byte())
		if count == 0 {
			return o, nil, cmp.Or(r.err, io.EOF)
		}
		var digest spool.Digest
		r.fill(digest[:])
		if count == 1 {
			file := r.record(maxBatchPartBytes)
			file.offer.Digest = &digest
			r.content = io.LimitedReader{R: r.in, N: file.offer.Size}
			return file.offer, file.err, r.err
		}
		r.readGroup(count, digest)
		if r.err != nil {
			return o, nil, r.err
		}
	}
	file := r.group[0]
	r.group = r.group[1:]
	r.content = io.LimitedReader{R: bytes.NewReader(file.content), N: file.offer.Size}
	return file.offer, file.err, nil
}

// Read reads from the current file and returns io.EOF at its end. It returns io.ErrUnexpectedEOF if
// the batch is truncated within the file.
func (r *compactReader) Read(p []byte) (int, error) {
	if r.err != nil {
		return 0, r.err
	}
	n, err := r.content.Read(p)
	if r.content.N == 0 {
		return n, io.EOF
	}
	r.fail(err)
	return n, r.err
}

// readGroup reads count files into memory and checks them against the group's digest.
func (r *compactReader) readGroup(count int, want spool.Digest) {
	if count > maxGroupFiles {
		r.fail(errCompact)
		return
	}
	group := make([]record, count)
	list := newFileList()
	r.buffer = r.buffer[:0]
	for i := range group {
		file := r.record(maxGroupedBytes)
		start := len(r.buffer)
		end := len(r.buffer) + int(file.offer.Size)
		r.buffer = slices.Grow(r.buffer, end-start)[:end]
		file.content = r.buffer[start:]
		r.fill(file.content)
		if r.err != nil {
			return
		}
		file.offer.Digest = new(spool.Digest(sha256.Sum256(file.content)))
		list.add(file.offer.Key, file.offer.Size, file.offer.Digest)
		group[i] = file
	}
	if list.sum() != want {
		for i := range group {
			group[i].err = errGroupDigest
		}
	}
	r.group = group
}

// record reads the fields that precede the content of a file of at most maxSize bytes.
func (r *compactReader) record(maxSize uint64) (file record) {
	flags := r.byte()
	o := &file.offer
	if flags&^knownFlags != 0 {
		r.fail(errCompact)
	}
	r.last.key = r.delta(r.last.key)
	r.last.name = r.delta(r.last.name)
	o.Size = int64(r.number(maxSize))
	if flags&flagCluster != 0 {
		r.last.cluster = r.string()
	}
	if flags&flagHops != 0 {
		r.readHops()
	}
	settled := ""
	if flags&flagSettled != 0 {
		settled = r.string()
	}
	if flags&flagMTime != 0 {
		o.MTime = r.time()
	}
	if flags&flagPosition != 0 {
		o.Position = r.position()
	}
	o.Key = r.last.key
	o.Name = r.last.name
	o.Cluster = r.last.cluster
	o.Hops = r.last.hops
	o.PossibleDuplicate = flags&flagPossibleDuplicate != 0
	o.Executable = flags&flagExecutable != 0
	file.err = r.validateRecord(o, settled)
	return file
}

// readHops parses a list of hops once, because any number of records may inherit it.
func (r *compactReader) readHops() {
	r.last.hops = r.string()
	r.hopsErr = nil
	if r.last.hops != "" {
		r.last.hops, r.hopsErr = parseHops(r.last.hops)
	}
}

// validateRecord applies the rules of the corresponding headers, and sets o.Settled to the parsed
// value. The inbox validates the name.
func (r *compactReader) validateRecord(o *link.Offer, settled string) (err error) {
	invalid := func(field string) error {
		return fmt.Errorf("%w: a file of the batch has an invalid %s", httpapi.ErrBadHeader, field)
	}
	if !isValidKey(o.Key) {
		return invalid("idempotency key")
	}
	if o.Cluster != "" && fsm.CheckIdent(o.Cluster) != nil {
		return invalid("cluster")
	}
	if r.hopsErr != nil {
		return invalid("list of hops")
	}
	if settled != "" {
		o.Settled, err = parseWatermarks(settled)
		if err != nil {
			return invalid("list of watermarks")
		}
	}
	return nil
}

// The methods below read one value each. After an error they return zero values.

func (r *compactReader) byte() byte {
	if r.err != nil {
		return 0
	}
	b, err := r.in.ReadByte()
	r.fail(err)
	return b
}

func (r *compactReader) fill(p []byte) {
	if r.err == nil {
		_, err := io.ReadFull(r.in, p)
		r.fail(err)
	}
}

// number reads a uvarint that must not exceed limit.
func (r *compactReader) number(limit uint64) uint64 {
	var encoded [binary.MaxVarintLen64]byte
	for i := range encoded {
		encoded[i] = r.byte()
		if encoded[i] < 0x80 {
			break
		}
	}
	n, length := binary.Uvarint(encoded[:])
	if length <= 0 || n > limit {
		r.fail(errCompact)
	}
	if r.err != nil {
		return 0
	}
	return n
}

func (r *compactReader) string() string {
	text := make([]byte, r.number(maxFieldBytes))
	r.fill(text)
	return string(text)
}

// delta is the inverse of appendDelta.
func (r *compactReader) delta(previous string) string {
	shared := int(r.byte())
	if shared > len(previous) {
		r.fail(errCompact)
		return ""
	}
	return previous[:shared] + r.string()
}

func (r *compactReader) time() time.Time {
	zigzag := r.number(1 << 40)
	t := time.Unix(int64(zigzag>>1)^-int64(zigzag&1), int64(r.number(1e9-1))).UTC()
	if !isValidMTime(t) {
		r.fail(errCompact)
	}
	return t
}

func (r *compactReader) position() spool.Position {
	r.last.position = r.delta(r.last.position)
	p, err := spool.ParsePosition(r.last.position)
	if err != nil {
		r.fail(errCompact)
	}
	return p
}

// fail records err unless it is nil or another error came first.
func (r *compactReader) fail(err error) {
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	if r.err == nil {
		r.err = err
	}
}
