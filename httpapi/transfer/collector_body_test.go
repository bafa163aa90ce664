package transfer

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest/wiretest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestBodyIsWrittenInOrder(t *testing.T) {
	const piece = 1 << 10
	content := bytesOf(5*piece + 17)
	whole := func() io.Reader { return bytes.NewReader(content) }
	cut := func(n int, err error) func() io.Reader {
		return func() io.Reader { return io.MultiReader(bytes.NewReader(content[:n]), iotest.ErrReader(err)) }
	}
	for _, tc := range []struct {
		name string
		r    func() io.Reader
		free int
		want []byte
		err  error
	}{
		{"whole", whole, 1 << 20, content, nil},
		{"short reads", func() io.Reader { return iotest.HalfReader(whole()) }, 1 << 20, content, nil},
		{"error with the last bytes", func() io.Reader { return iotest.DataErrReader(whole()) }, 1 << 20, content, nil},
		{"empty", func() io.Reader { return strings.NewReader("") }, 1 << 20, nil, nil},
		{"cut", cut(piece+3, io.ErrUnexpectedEOF), 1 << 20, content[:piece+3], spool.ErrShort},
		{"too slow", cut(3, httpapi.ErrTooSlow), 1 << 20, content[:3], httpapi.ErrTooSlow},
		{"full disk", whole, 2 * piece, content[:2*piece], spool.ErrFull},
	} {
		for how, other := range map[string][]byte{"one buffer": nil, "two buffers": make([]byte, piece)} {
			t.Run(tc.name+", "+how, func(t *testing.T) {
				disk := &smallDisk{free: tc.free}
				if _, err := fill(disk, tc.r(), make([]byte, piece), other); !errors.Is(err, tc.err) || !bytes.Equal(disk.Bytes(), tc.want) {
					t.Errorf("%d bytes of %d, %v", disk.Len(), len(tc.want), err)
				}
			})
		}
	}
}

// smallDisk is a writer that fails with ErrFull when its free bytes are used up.
type smallDisk struct {
	bytes.Buffer
	free int
}

func (d *smallDisk) Write(p []byte) (int, error) {
	if d.Len()+len(p) > d.free {
		return 0, spool.ErrFull
	}
	return d.Buffer.Write(p)
}

// Large bodies arrive even if there are more than maxLarge of them, and each connection can then
// serve another request.
func TestConcurrentLargeBodiesArrive(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		s := serveCollector(t, in, nil)
		content := string(bytesOf(largeFrom + 5))
		conns := make([]*wiretest.Conn, maxLarge+2)
		for i := range conns {
			conns[i] = wiretest.Dial(t, s.addr)
		}
		for _, round := range []string{"a", "b"} {
			for i, c := range conns {
				c.Send(content[:largeFrom/2], fmt.Sprintf("PUT /%s%d HTTP/1.1", round, i), "Host: x", fmt.Sprintf("Content-Length: %d", len(content)))
			}
			for _, c := range conns {
				c.Send(content[largeFrom/2:])
			}
			for i, c := range conns {
				resp, _ := c.ReadResponse()
				got, _ := in.file(fmt.Sprintf("%s%d", round, i))
				if resp.StatusCode != http.StatusCreated || got != content {
					t.Errorf("file %s%d: status %d, %d bytes", round, i, resp.StatusCode, len(got))
				}
			}
		}
	})
}

// Aligned writes let the inbox bypass the page cache, also for a resumed upload.
func TestWritesOfALargeBodyAreAligned(t *testing.T) {
	c := NewCollector(CollectorConfig{})
	for _, offset := range []int64{0, 1, largeBuffer - 1, largeBuffer, 3*largeBuffer + 5} {
		size := offset + largeFrom + 7
		at := offset
		w := writerFunc(func(p []byte) (int, error) {
			if at += int64(len(p)); at != size && at%largeBuffer != 0 {
				t.Errorf("from %d: a piece ends at %d", offset, at)
			}
			return len(p), nil
		})
		if _, err := c.receive(w, bytes.NewReader(make([]byte, size-offset)), offset, size); err != nil || at != size {
			t.Errorf("from %d: got to %d of %d, %v", offset, at, size, err)
		}
	}
}

type writerFunc func(p []byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }
