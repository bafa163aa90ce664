package sftp

import (
	"errors"
	"io"
	"sync"

	"github.com/pkg/sftp"
)

const (
	// packetBytes is the size of the largest read request that every server must support.
	packetBytes = 32 << 10
	// maxInFlight is the number of read requests that fill the window of an SSH channel.
	maxInFlight = 64
)

// errEndOfFile is the server's report of the end of a file. The error of a broken connection wraps io.EOF too.
var errEndOfFile = errors.New("end of file")

var packetBuffers = sync.Pool{New: func() any { return new([packetBytes]byte) }}

// reader copies an open file. Like OpenSSH's sftp, it sends its requests in the order of their offsets, and has
// several in flight only within the expected size. The library's File.WriteTo sends a stat first, and reads far
// beyond the end. Mailbox servers tolerate neither.
type reader struct {
	conn   *conn
	in     *sftp.File
	out    io.Writer
	offset int64 // of the next byte for out
	size   int64 // the expected size; the file may have any other
}

// readToEnd returns nil when the server has reported the end of the file.
func (r *reader) readToEnd() error {
	before := r.conn.watchdog.requests.Load()
	err := r.readPacket()
	if err == nil {
		// A server that sends less than a packet has needed several requests. Smaller requests leave no gaps.
		requests := max(r.conn.watchdog.requests.Load()-before, 1)
		if err = r.readAhead(max(packetBytes/requests, 1)); isResponse(err) { // the server may allow one request at a time
			err = nil
		}
	}
	for err == nil {
		err = r.readPacket()
	}
	if errors.Is(err, errEndOfFile) {
		return nil
	}
	return err
}

func (r *reader) readPacket() error {
	c := newChunk(r.offset, packetBytes)
	c.read(r.in)
	return r.write(c)
}

// readAhead reads up to the expected size with several requests in flight. It leaves none in flight.
func (r *reader) readAhead(chunkBytes int64) (err error) {
	var inFlight []*chunk
	for next := r.offset; err == nil && r.offset < r.size; inFlight = inFlight[1:] {
		for ; next < r.size && len(inFlight) < maxInFlight; next += chunkBytes {
			inFlight = append(inFlight, r.request(next, min(chunkBytes, r.size-next)))
		}
		err = r.write(inFlight[0])
	}
	for _, c := range inFlight {
		<-c.done
	}
	return err
}

// request starts to read a chunk. It returns when no later request can overtake this one.
func (r *reader) request(offset, length int64) *chunk {
	select {
	case <-r.conn.watchdog.sent: // left by an earlier request
	default:
	}
	c := newChunk(offset, length)
	go c.read(r.in) // readAhead waits for it
	select {
	case <-r.conn.watchdog.sent:
	case <-c.done:
	}
	return c
}

// write waits for the chunk at the current offset, passes on its data, and returns its error.
func (r *reader) write(c *chunk) error {
	<-c.done
	defer packetBuffers.Put((*[packetBytes]byte)(c.data[:packetBytes]))
	if len(c.data) == 0 {
		return c.err
	}
	n, err := r.out.Write(c.data)
	r.offset += int64(n)
	if err != nil {
		return localError{err}
	}
	return c.err
}

// chunk is a range of a file. data and err are valid once done is closed.
type chunk struct {
	offset int64
	data   []byte
	err    error // nil if data covers the whole range
	done   chan struct{}
}

func newChunk(offset, length int64) *chunk {
	return &chunk{offset: offset, data: packetBuffers.Get().(*[packetBytes]byte)[:length], done: make(chan struct{})}
}

func (c *chunk) read(in io.ReaderAt) {
	defer close(c.done)
	n, err := in.ReadAt(c.data, c.offset) // repeats a short read
	c.data = c.data[:n]
	c.err = err
	if err == io.EOF {
		c.err = errEndOfFile
	}
}
