package compress

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/flate"
)

// decompressors holds the DEFLATE readers that connections borrow for each frame.
var decompressors = sync.Pool{New: func() any { return flate.NewReader(nil) }}

// frameReader decodes one direction of a connection. It decodes a frame only when the caller asks
// for more data, so the caller's limits on a body also limit the work. It is not safe for
// concurrent use.
//
// Read may be called again after a timeout, because net/http interrupts reads with deadlines. All
// progress within a frame is therefore kept in the fields.
type frameReader struct {
	from    *bufio.Reader
	history history
	secret  []byte
	err     error // wraps ErrMalformed; final

	// The current frame.
	kind    int
	left    int    // bytes of the frame that are still to be read from the peer; 0 between frames
	size    int    // of a deflated frame's data
	payload []byte // the bytes of a deflated or secret frame so far

	data     []byte // decoded but not yet returned; the end of history
	insertAt int    // bytes of data to return before the secret; 0 if no insertion is pending
	inserted []byte // the rest of the secret that is being returned
}

func newFrameReader(from io.Reader) *frameReader { return &frameReader{from: bufio.NewReader(from)} }

// Read implements io.Reader.
func (r *frameReader) Read(p []byte) (int, error) {
	if len(r.inserted) > 0 || len(p) == 0 {
		n := copy(p, r.inserted)
		r.inserted = r.inserted[n:]
		return n, nil
	}
	for len(r.data) == 0 && (r.left == 0 || r.kind != kindStored) {
		if err := r.advance(); err != nil {
			return 0, err
		}
	}
	if r.insertAt > 0 {
		p = p[:min(len(p), r.insertAt)]
	}
	n, err := r.readData(p)
	if r.insertAt > 0 {
		r.insertAt -= n
		if r.insertAt == 0 {
			r.inserted = r.secret
		}
	}
	return n, err
}

// readData returns decoded data, or else the next bytes of a stored frame. It does not wait for the
// end of a stored frame, which may take many seconds on a slow link.
func (r *frameReader) readData(p []byte) (int, error) {
	if len(r.data) > 0 {
		n := copy(p, r.data)
		r.data = r.data[n:]
		return n, nil
	}
	n, err := r.from.Read(p[:min(len(p), r.left)])
	r.left -= n
	r.history.add(p[:n])
	return n, unexpectedEOF(err)
}

// advance reads the next header, or completes the current deflated or secret frame.
func (r *frameReader) advance() error {
	if r.err != nil {
		return r.err
	}
	if r.left == 0 {
		return r.readHeader()
	}
	have := len(r.payload)
	r.payload = slices.Grow(r.payload, r.left)
	n, err := io.ReadFull(r.from, r.payload[have:have+r.left])
	r.payload = r.payload[:have+n]
	r.left -= n
	if err != nil {
		return unexpectedEOF(err)
	}
	payload := r.payload
	r.payload = nil // an idle connection holds no buffer
	if r.kind == kindSecret {
		r.secret = payload
		return nil
	}
	return r.inflate(payload)
}

// readHeader reads and checks a frame's header. It consumes nothing unless the header is complete.
func (r *frameReader) readHeader() error {
	header, end, err := r.peekUvarint(0)
	if err != nil {
		return err
	}
	kind := header & (1<<kindBits - 1)
	n := header >> kindBits
	size := 0
	if kind == kindDeflated {
		if size, end, err = r.peekUvarint(end); err != nil {
			return err
		}
	}
	switch {
	case n == 0 || n > maxFrame || size > maxFrame:
		return r.fail("invalid length")
	case kind == kindDeflated && n >= size:
		return r.fail("a deflated frame is not smaller than its data")
	case kind == kindInsert && r.secret == nil:
		return r.fail("there is no secret to insert")
	case kind >= kindSecret && r.insertAt > 0, kind == kindSecret && r.kind == kindSecret:
		return r.fail("frames without data are repeated") // they would keep the reader busy for nothing
	}
	_, _ = r.from.Discard(end) // they are in the buffer
	r.kind = kind
	r.left = n
	r.size = size
	if kind == kindInsert {
		r.insertAt = n
		r.left = 0
	}
	return nil
}

// peekUvarint parses the uvarint at an offset of the unread input, and returns it with its end.
func (r *frameReader) peekUvarint(offset int) (value, end int, err error) {
	const maxLength = 3 // bytes; enough for every valid header
	for end = offset + 1; end <= offset+maxLength; end++ {
		b, err := r.from.Peek(end)
		if err != nil && len(b) > 0 {
			err = unexpectedEOF(err)
		}
		if err != nil {
			return 0, 0, err
		}
		if v, n := binary.Uvarint(b[offset:]); n > 0 {
			return int(v), end, nil
		}
	}
	return 0, 0, r.fail("invalid length")
}

// inflate decodes the payload of a deflated frame, which must yield exactly the declared size.
func (r *frameReader) inflate(payload []byte) error {
	decompressor := decompressors.Get().(io.Reader)
	defer decompressors.Put(decompressor)
	_ = decompressor.(flate.Resetter).Reset(bytes.NewReader(payload), r.history) // always nil
	data := make([]byte, r.size)
	if _, err := io.ReadFull(decompressor, data); err != nil {
		return r.fail("invalid or short DEFLATE stream")
	}
	if n, err := decompressor.Read(make([]byte, 1)); n > 0 || !errors.Is(err, io.EOF) {
		return r.fail("the DEFLATE stream does not end at the declared size")
	}
	r.history.add(data)
	r.data = r.history[len(r.history)-len(data):]
	return nil
}

func (r *frameReader) fail(reason string) error {
	r.err = fmt.Errorf("%w: %s", ErrMalformed, reason)
	return r.err
}

func unexpectedEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
