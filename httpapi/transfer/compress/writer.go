package compress

import (
	"bytes"
	"encoding/binary"
	"io"
	"runtime"
	"slices"
	"sync"

	entropy "github.com/klauspost/compress"
	"github.com/klauspost/compress/flate"
)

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
