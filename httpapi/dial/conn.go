package dial

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// writeChunk is how many bytes a peer must accept per stall timeout. A timeout of 5 s disconnects
// peers slower than 13 KiB/s, which is below the minimum rate that the servers require.
const writeChunk = 64 << 10

// stallConn is a connection whose writes fail with os.ErrDeadlineExceeded if the peer accepts less
// than 64 KiB within stall. TCP alone would wait as long as the peer acknowledges probes.
type stallConn struct {
	net.Conn
	stall time.Duration
}

// stallChecks is how many times per stall timeout a blocked write checks its progress.
const stallChecks = 10

// Write passes all of p to the operating system at once. One call per chunk would cost the sender a
// tenth more CPU time for a large file.
func (c *stallConn) Write(p []byte) (sent int, err error) {
	for checkpoint, checks := 0, 0; checks < stallChecks; {
		if err := c.SetWriteDeadline(time.Now().Add(c.stall / stallChecks)); err != nil {
			return sent, err
		}
		var n int
		n, err = c.Conn.Write(p[sent:])
		if sent += n; !errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
		if checks++; sent-checkpoint >= writeChunk {
			checkpoint, checks = sent, 0
		}
	}
	return sent, err
}

// copyBuffers holds the buffers of ReadFrom, so that a stream of large files allocates none.
var copyBuffers = sync.Pool{New: func() any { return new([2 * writeChunk]byte) }}

// ReadFrom sends the contents of r with larger reads than io.Copy uses, which saves a seventh of
// the CPU time for a large file.
func (c *stallConn) ReadFrom(r io.Reader) (int64, error) {
	buf := copyBuffers.Get().(*[2 * writeChunk]byte)
	defer copyBuffers.Put(buf)
	return io.CopyBuffer(struct{ io.Writer }{c}, r, buf[:]) // hide ReadFrom to avoid recursion
}
