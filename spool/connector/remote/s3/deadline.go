package s3

import (
	"bytes"
	"context"
	"io"
	"os"
	"time"
)

// defaultProgressTimeout exceeds the five minutes after which a silent connection fails. On a slow link, the
// buffers of TCP and TLS hide a request's progress for some time.
const defaultProgressTimeout = 15 * time.Minute

// deadline cancels a request that makes no progress. The deadline of the socket cannot do that, because a store or
// a proxy may keep sending white space or interim responses. It is safe for concurrent use.
type deadline struct {
	timeout time.Duration
	timer   *time.Timer
	cancel  context.CancelCauseFunc
}

// newDeadline returns the context for one request. The caller must call end.
func newDeadline(ctx context.Context, timeout time.Duration) (context.Context, *deadline) {
	ctx, cancel := context.WithCancelCause(ctx)
	return ctx, &deadline{timeout, time.AfterFunc(timeout, func() { cancel(os.ErrDeadlineExceeded) }), cancel}
}

func (d *deadline) extend() { d.timer.Reset(d.timeout) }

func (d *deadline) end() {
	d.timer.Stop()
	d.cancel(nil)
}

// sentBody is the body of a request. The transport reads it as fast as the connection accepts it.
type sentBody struct {
	io.ReadCloser
	deadline *deadline
}

func (b sentBody) Read(p []byte) (int, error) {
	b.deadline.extend()
	return b.ReadCloser.Read(p)
}

// documentBody is the body of a response other than an object. White space only keeps the connection alive, and
// does not count as progress.
type documentBody struct {
	io.Reader
	deadline *deadline
}

func (b documentBody) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	if len(bytes.TrimSpace(p[:n])) > 0 {
		b.deadline.extend()
	}
	return n, err
}

// objectBody is the content of an object. The time between two reads belongs to the caller, and does not count.
type objectBody struct {
	io.ReadCloser
	deadline *deadline
}

func (b objectBody) Read(p []byte) (int, error) {
	b.deadline.extend()
	defer b.deadline.timer.Stop()
	return b.ReadCloser.Read(p)
}

func (b objectBody) Close() error {
	defer b.deadline.end()
	return b.ReadCloser.Close()
}
