package transfer

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/textproto"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
)

// The limits of a batch. A sender stays within them. A collector rejects an oversized part
// individually, and rejects all parts beyond the maximum count.
const (
	maxBatchParts     = 1024
	maxBatchPartBytes = 8 << 20
	maxPartHeader     = 16 << 10
	maxPartLines      = 100 // of the header; a short line takes 30 times its size in a map
	maxBatchBytes     = 1 << 30
	maxBoundaryBytes  = 70 // RFC 2046, 5.1.1
)

const (
	batchType   = "multipart/mixed"
	resultsType = "application/x-ndjson"
)

// batch is the body of a POST that delivers many small files. It is either compact, or has this form:
//
//	--<boundary>
//	Content-Length: <bytes>
//	Content-Location: /<escaped name>
//	<the headers of an offer>
//
//	<bytes>
//	--<boundary>--
type batch struct {
	offers   []link.Offer
	boundary string // empty if the batch is compact
	frame    []byte // the framing around the files, concatenated
	ends     []int  // end offsets in frame: one piece precedes each file, and one follows the last
	size     int64  // of the whole body
}

// newBatch builds the framing for offers. mime/multipart would produce the same bytes but take four
// times as long for a small file: 6 µs more, out of about 130 µs in total.
func newBatch(offers []link.Offer) *batch {
	b := &batch{offers: offers, boundary: rand.Text(), frame: make([]byte, 0, (len(offers)+1)*512)}
	for i, o := range offers {
		if i > 0 {
			b.frame = append(b.frame, "\r\n"...)
		}
		b.frame = append(append(append(b.frame, "--"...), b.boundary...), "\r\n"...)
		field := func(name, value string) {
			b.frame = append(append(append(append(b.frame, name...), ": "...), value...), "\r\n"...)
		}
		field("Content-Length", formatCount(o.Size))
		field("Content-Location", escapeName(o.Name))
		offerHeaders{Offer: o}.each(field)
		b.frame = append(b.frame, "\r\n"...)
		b.ends = append(b.ends, len(b.frame))
		b.size += o.Size
	}
	b.frame = append(b.frame, "\r\n--"+b.boundary+"--\r\n"...)
	b.ends = append(b.ends, len(b.frame))
	b.size += int64(len(b.frame))
	return b
}

func (b *batch) isCompact() bool { return b.boundary == "" }

func (b *batch) contentType() string {
	if b.isCompact() {
		return compactTypeOf(b.offers)
	}
	return batchType + "; boundary=" + b.boundary
}

// body returns a reader for the whole batch.
func (b *batch) body() io.Reader {
	readers := make([]io.Reader, 0, 2*len(b.ends))
	start := 0
	for i, end := range b.ends {
		readers = append(readers, bytes.NewReader(b.frame[start:end]))
		start = end
		if i < len(b.offers) {
			readers = append(readers, io.NewSectionReader(b.offers[i].Body, 0, b.offers[i].Size))
		}
	}
	return io.MultiReader(readers...)
}

// filesStarted returns how many files have been at least partly read after read bytes of the body.
// An empty file of a compact batch is complete as soon as its record is.
func (b *batch) filesStarted(read int64) int {
	for i, o := range b.offers {
		pastRecord := read - int64(b.ends[i])
		isOnlyRecord := o.Size <= 0 && b.isCompact()
		hasStarted := pastRecord > 0 || (pastRecord == 0 && isOnlyRecord)
		if !hasStarted {
			return i
		}
		read -= o.Size
	}
	return len(b.offers)
}

// batchBoundary reads the boundary from the Content-Type of a batch.
func batchBoundary(contentType string) (string, error) {
	kind, params, err := mime.ParseMediaType(contentType)
	if err != nil || kind != batchType {
		return "", fmt.Errorf("%w: Content-Type must be %s or %s", httpapi.ErrBadHeader, batchType, compactType)
	}
	b := params["boundary"]
	if b == "" || len(b) > maxBoundaryBytes || strings.ContainsFunc(b, notPrintable) {
		return "", fmt.Errorf("%w: Content-Type has a missing or invalid boundary", httpapi.ErrBadHeader)
	}
	return b, nil
}

var (
	// errBatch is returned when the framing of a batch is broken, so that no further parts can be
	// found.
	errBatch = fmt.Errorf("%w: malformed multipart body", httpapi.ErrBadHeader)
	// errPart is returned when the headers of a part are malformed. Later parts are still readable.
	errPart = fmt.Errorf("%w: the headers of a part are malformed, or longer than %d bytes or %d lines", httpapi.ErrBadHeader, maxPartHeader, maxPartLines)
)

// batchReader splits a batch into parts. Call next to advance to a part, and Read until io.EOF for
// its content. Only the boundary ends a part, so a wrong Content-Length cannot affect other parts.
//
// mime/multipart is not used because it allows headers of 10 MiB, and takes 65 µs instead of 9 µs
// to extract 100 KiB.
type batchReader struct {
	br     *bufio.Reader
	lines  *bufio.Reader // reads a header block; reused for all parts
	delim  []byte        // CRLF "--" boundary
	inPart bool
}

func newBatchReader(r io.Reader, boundary string) *batchReader {
	return &batchReader{
		br:    bufio.NewReaderSize(r, 64<<10), // more than maxPartHeader
		lines: bufio.NewReader(nil),
		delim: []byte("\r\n--" + boundary),
	}
}

// next skips the rest of the current part and returns the headers of the next. It returns io.EOF
// after the last part. It may be called again after errPart. All other errors are final:
// io.ErrUnexpectedEOF for a truncated batch, errBatch for a malformed one, and any error of the
// underlying reader.
func (b *batchReader) next() (http.Header, error) {
	delim := b.delim[2:] // the first delimiter has no leading CRLF
	if b.inPart {
		delim = b.delim
		if _, err := io.Copy(io.Discard, b); err != nil {
			return nil, err
		}
	}
	got, err := b.peek(len(delim) + 2)
	if err != nil {
		return nil, err
	}
	tail, ok := bytes.CutPrefix(got, delim)
	last := string(tail) == "--"
	hasValidTail := last || string(tail) == "\r\n"
	if !ok || !hasValidTail {
		return nil, errBatch
	}
	if last {
		return nil, io.EOF
	}
	b.inPart = true
	_, _ = b.br.Discard(len(got)) // they are in the buffer
	return b.header()
}

// nextPart implements partReader.
func (b *batchReader) nextPart() (o link.Offer, rejected, err error) {
	h, err := b.next()
	switch {
	case errors.Is(err, errPart):
		return o, err, nil
	case err != nil:
		return o, nil, err
	}
	o, rejected = parsePart(h)
	return o, rejected, nil
}

// header reads the header block of a part, including the empty line that ends it.
func (b *batchReader) header() (http.Header, error) {
	block, err := b.br.Peek(maxPartHeader) // or all that is left
	end := bytes.Index(block, []byte("\r\n\r\n")) + 4
	if bytes.HasPrefix(block, []byte("\r\n")) { // no headers at all
		end = 2
	}
	switch {
	case end >= 4 || end == 2:
		block = block[:end]
	case errors.Is(err, io.EOF):
		return nil, io.ErrUnexpectedEOF
	case err != nil:
		return nil, err
	}
	if lines := bytes.Count(block, []byte("\n")) - 1; lines > maxPartLines {
		return nil, errPart
	}
	b.lines.Reset(bytes.NewReader(block))
	h, err := textproto.NewReader(b.lines).ReadMIMEHeader()
	if err != nil || bytes.Contains(block, b.delim) {
		return nil, errPart // not consumed: a part without an empty line must not swallow the next
	}
	_, _ = b.br.Discard(len(block)) // they are in the buffer
	return http.Header(h), nil
}

// Read reads from the current part and returns io.EOF at its end. It returns io.ErrUnexpectedEOF if
// the batch is truncated within the part.
func (b *batchReader) Read(p []byte) (int, error) {
	if _, err := b.peek(len(b.delim) + 2); err != nil {
		return 0, err
	}
	buf, _ := b.br.Peek(b.br.Buffered()) // whatever is already buffered
	i := bytes.Index(buf, b.delim)
	switch {
	case i == 0 && isDelimiter(buf[len(b.delim):]):
		return 0, io.EOF
	case i == 0:
		i = 1 // content that resembles the delimiter
	case i < 0:
		i = len(buf) - len(b.delim) + 1 // the rest may begin a delimiter
	}
	n := copy(p, buf[:i])
	_, _ = b.br.Discard(n) // they are in the buffer
	return n, nil
}

// isDelimiter reports whether tail, the bytes after a boundary string, makes it a real delimiter.
func isDelimiter(tail []byte) bool {
	return bytes.HasPrefix(tail, []byte("--")) || bytes.HasPrefix(tail, []byte("\r\n"))
}

// peek returns the next n bytes without consuming them.
func (b *batchReader) peek(n int) ([]byte, error) {
	got, err := b.br.Peek(n)
	if errors.Is(err, io.EOF) {
		return nil, io.ErrUnexpectedEOF
	}
	return got, err
}

// parsePart parses the headers of a part.
func parsePart(h http.Header) (link.Offer, error) {
	if len(h["Content-Location"]) != 1 {
		return link.Offer{}, fmt.Errorf("%w: a part needs exactly one Content-Location", httpapi.ErrBadHeader)
	}
	name, err := unescapeName(h.Get("Content-Location"))
	if err != nil {
		return link.Offer{}, err
	}
	size := int64(-1)
	p := headerParser{h: h}
	p.read("Content-Length", func(s string) (err error) { size, err = parseCount(s); return })
	if err := errors.Join(p.err, checkTransferEncoding(h)); err != nil {
		return link.Offer{}, err
	}
	if size > maxBatchPartBytes {
		return link.Offer{}, fmt.Errorf("%w: the part has %d bytes, and the limit is %d", httpapi.ErrTooLarge, size, maxBatchPartBytes)
	}
	o, err := parseOffer(h)
	if err != nil {
		return link.Offer{}, err
	}
	if o.digestFollows {
		return link.Offer{}, fmt.Errorf("%w: %s is not allowed in a part, which has no trailer", httpapi.ErrBadHeader, headerDigestFollows)
	}
	o.Name = name
	o.Size = size
	return o.Offer, nil
}

// checkTransferEncoding rejects MIME transfer encodings, because base64 text would be stored undecoded.
func checkTransferEncoding(h http.Header) error {
	switch h.Get("Content-Transfer-Encoding") {
	case "", "binary", "8bit", "7bit":
		return nil
	}
	return fmt.Errorf("%w: Content-Transfer-Encoding", httpapi.ErrEncodedBody)
}
