package patch

import "context"

const (
	// maxView is the most bytes that a window returns at a time.
	maxView = 16 << 10
	// lookBehind is how many earlier bytes a window reads too, because matches are extended backward.
	lookBehind = 2 << 10
)

// window reads a file through one buffer. After an error or the end of ctx, the file appears empty.
type window struct {
	File
	canceled func() error
	buf      []byte
	start    int64 // of buf in the file
	err      error
}

func newWindow(ctx context.Context, f File) *window {
	return &window{File: f, canceled: ctx.Err, buf: make([]byte, 0, lookBehind+2*maxView)}
}

// bytes returns n bytes at offset, or fewer at the end of the file. n is at most maxView. The result is valid
// until the next call.
func (w *window) bytes(offset, n int64) []byte {
	if n = min(n, w.Size-offset); n <= 0 || w.err != nil {
		return nil
	}
	if offset < w.start || offset+n > w.start+int64(len(w.buf)) {
		w.start = max(0, offset-lookBehind)
		w.buf = w.buf[:min(int64(cap(w.buf)), w.Size-w.start)]
		w.err = w.canceled()
		if w.err != nil {
			return nil
		}
		w.err = readAt(w.File, w.buf, w.start)
		if w.err != nil {
			return nil
		}
	}
	return w.buf[offset-w.start:][:n]
}
