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

// WriteTo saves the buffer of io.Copy.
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
	// The transport closes a connection that the peer has left, but tells nobody while it waits for a body.
	// It sets no deadlines, so this only asks whether it has.
	if err := (*b.x.conn.Load()).SetReadDeadline(time.Time{}); err != nil {
		return err
	}
	b.x.exposed.Store(true)
	return nil
}
