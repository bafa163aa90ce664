package compress

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"sync"

	entropy "github.com/klauspost/compress"
	"github.com/klauspost/compress/flate"
)

// The kinds of frame. The package comment describes the format.
const (
	kindStored = iota
	kindDeflated
	kindSecret
	kindInsert

	kindBits = 2
)

const (
	// maxFrame is the most data in one frame, and the longest secret, in bytes.
	maxFrame = 32 << 10
	// historySize is the size of the dictionary in bytes. DEFLATE cannot refer further back.
	historySize = 32 << 10
)

func appendHeader(b []byte, kind, n int) []byte {
	return binary.AppendUvarint(b, uint64(n<<kindBits|kind))
}

// history holds the most recent data of one direction. It grows on demand up to historySize.
type history []byte

// add appends p, which has at most historySize bytes, and drops the oldest data.
func (h *history) add(p []byte) {
	keep := min(len(*h), historySize-len(p))
	kept := (*h)[len(*h)-keep:]
	if size := keep + len(p); size > cap(*h) {
		*h = make([]byte, 0, min(2*size, historySize))
	}
	*h = append(append((*h)[:0], kept...), p...)
}

const (
	// level is the lowest DEFLATE level that searches for matches in very short input, such as a
	// receipt. Level 8 takes twice as long and saves 2 % more.
	level = 7
	// sampleSize is the size of a sample for looksRandom, in bytes.
	sampleSize = 1 << 10
	// randomBits is the entropy from which a sample counts as random. Random bytes have about 7.8
	// bits per byte in a sample of this size.
	randomBits = sampleSize * 77 / 10
)

// A compressor takes about 1 MiB, so connections borrow one for each frame. compressing is a
// semaphore that limits how many are in use. It is never held during I/O.
var (
	compressors = sync.Pool{New: func() any {
		w, _ := flate.NewWriter(nil, level) // the level is valid
		return w
	}}
	compressing = make(chan struct{}, runtime.GOMAXPROCS(0))
)

// frameBuffers holds the buffers that connections borrow for each Write, so that an idle connection has none.
var frameBuffers = sync.Pool{New: func() any { return new([]byte) }}

// frameWriter encodes one direction of a connection. Each Write is sent at once. It is not safe for
// concurrent use.
type frameWriter struct {
	to      io.Writer
	history history
	frame   frameID // of the last data frame
	secret  []byte  // the last secret that was sent
	out     []byte  // encoded, but not yet written; empty between writes, except for the preface
	err     error   // the first write error; the peer's dictionary is unknown after it
}

// Write sends p. If p starts with a request head, its Authorization line is sent as the secret.
func (w *frameWriter) Write(p []byte) (sent int, err error) {
	buf := frameBuffers.Get().(*[]byte)
	w.out = append((*buf)[:0], w.out...)
	defer func() {
		*buf = w.out
		w.out = append([]byte(nil), w.out...)
		frameBuffers.Put(buf)
	}()
	for w.err == nil && sent < len(p) {
		chunk := p[sent:min(len(p), sent+maxFrame)]
		data := chunk
		if sent == 0 {
			data = w.extractSecret(chunk)
		}
		w.appendData(data)
		_, w.err = w.to.Write(w.out)
		if w.err == nil {
			sent += len(chunk)
		}
		w.out = w.out[:0]
	}
	return sent, w.err
}

// extractSecret returns p without its Authorization line, and appends the frames that restore the
// line. Compressing a token together with names or content that an attacker chooses would reveal
// the token through the size of the frames (CRIME, CVE-2012-4929).
func (w *frameWriter) extractSecret(p []byte) []byte {
	start, end := findAuthorization(p)
	if start == end {
		return p
	}
	if line := p[start:end]; !bytes.Equal(line, w.secret) {
		w.secret = bytes.Clone(line)
		w.out = append(appendHeader(w.out, kindSecret, len(line)), line...)
	}
	w.out = appendHeader(w.out, kindInsert, start)
	return slices.Concat(p[:start], p[end:])
}

// findAuthorization returns the bounds of the Authorization line if p starts with a request head,
// and an empty range otherwise. http.Transport starts a new Write for each request, and it writes
// the headers in alphabetical order, so the line is always near the start of a Write. File content
// that resembles a request is harmless, because the reader restores the line.
func findAuthorization(p []byte) (start, end int) {
	first := true
	for line := range bytes.Lines(p) {
		switch {
		case first && !bytes.HasSuffix(line, []byte(" HTTP/1.1\r\n")), string(line) == "\r\n":
			return 0, 0
		case !first && bytes.HasPrefix(line, []byte("Authorization:")):
			return start, start + len(line)
		}
		start += len(line)
		first = false
	}
	return 0, 0
}

// appendData appends one frame with data.
func (w *frameWriter) appendData(data []byte) {
	if looksRandom(data) || !w.appendDeflated(data) {
		w.frame = frameID{}
		w.out = append(appendHeader(w.out, kindStored, len(data)), data...)
	}
	w.history.add(data)
}

// appendDeflated appends a deflated frame, or reports false if the data does not shrink.
func (w *frameWriter) appendDeflated(data []byte) bool {
	w.frame = w.frame.next(data)
	compressing <- struct{}{} // before the lookup, so that waiting connections find the result
	deflated := repeats.stream(w.frame, func() []byte { return deflateFrame(data, w.history) })
	<-compressing
	if len(deflated) >= len(data) {
		return false
	}
	w.out = binary.AppendUvarint(appendHeader(w.out, kindDeflated, len(deflated)), uint64(len(data)))
	w.out = append(w.out, deflated...)
	return true
}

func deflateFrame(data, dictionary []byte) []byte {
	compressor := compressors.Get().(*flate.Writer)
	defer compressors.Put(compressor)
	var deflated bytes.Buffer
	compressor.ResetDict(&deflated, dictionary)
	_, _ = compressor.Write(data) // a bytes.Buffer cannot fail
	_ = compressor.Close()
	return deflated.Bytes()
}

// looksRandom reports whether samples from the start, the middle and the end of p look like
// compressed or encrypted data. That is much cheaper than trying to compress p.
func looksRandom(p []byte) bool {
	last := len(p) - sampleSize
	if last < 0 {
		return false
	}
	for _, offset := range []int{0, last / 2, last} {
		if entropy.ShannonEntropyBits(p[offset:offset+sampleSize]) < randomBits {
			return false
		}
	}
	return true
}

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
