package transfer

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"time"
)

// heldBody is a small body that ends when the exchange is released.
type heldBody struct {
	x    *exchange
	text *bytes.Reader
}

func (b heldBody) Read(p []byte) (int, error) {
	if b.text.Len() > 0 {
		return b.text.Read(p)
	}
	return 0, cmp.Or(b.await(), io.EOF)
}

// WriteTo avoids the buffer that io.Copy would allocate.
func (b heldBody) WriteTo(w io.Writer) (int64, error) {
	n, err := b.text.WriteTo(w)
	if err != nil {
		return n, err
	}
	return n, b.await()
}

func (b heldBody) await() error {
	select {
	case <-b.x.release:
	case <-b.x.ctx.Done():
	}
	if err := context.Cause(b.x.ctx); err != nil {
		return err
	}
	// The transport closes a connection when the peer disconnects, but does not report that while
	// it waits for the body. It sets no deadlines, so this call only tests whether the connection
	// is closed.
	if err := (*b.x.conn.Load()).SetReadDeadline(time.Time{}); err != nil {
		return err
	}
	b.x.exposed.Store(true)
	return nil
}
