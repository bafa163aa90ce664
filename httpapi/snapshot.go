package httpapi

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
)

const (
	pathSnapshot = "/v1/snapshot"
	typeSnapshot = "application/octet-stream"
	// snapshotBuffer is how many bytes of a snapshot are buffered before the response starts. An
	// error up to that point can still be sent as a problem document.
	snapshotBuffer = 64 << 10
	// snapshotDrain is how many bytes of a rejected snapshot are drained. A client that is
	// disconnected while it sends would not see the response.
	snapshotDrain = 8 << 20
)

// saveSnapshot streams the snapshot with chunked encoding, whose final chunk marks it as complete.
// An error after the first chunk aborts the connection, so that the client detects the truncation.
func saveSnapshot(n Network, w http.ResponseWriter, r *http.Request) error {
	if r.Method == http.MethodHead {
		return Problemf(ErrMethod, "HEAD is not supported, because each GET creates a new snapshot")
	}
	if !r.ProtoAtLeast(1, 1) {
		return Problemf(ErrInvalid, "a snapshot requires HTTP/1.1, because an HTTP/1.0 client cannot detect a truncated response")
	}
	started := &startedWriter{w: w}
	out := bufio.NewWriterSize(started, snapshotBuffer)
	err := n.SaveSnapshot(r.Context(), out)
	if err == nil {
		err = out.Flush()
	}
	if err != nil && started.started {
		panic(http.ErrAbortHandler)
	}
	return err
}

// startedWriter sets the Content-Type on the first write and records that the response has started.
type startedWriter struct {
	w       http.ResponseWriter
	started bool
}

// Write implements [io.Writer].
func (s *startedWriter) Write(b []byte) (int, error) {
	if !s.started {
		s.w.Header().Set("Content-Type", typeSnapshot)
		s.started = true
	}
	return s.w.Write(b)
}

// loadSnapshot replaces the network's state with the snapshot in the body.
func (a *admin) loadSnapshot(n Network, w http.ResponseWriter, r *http.Request) error {
	q, err := query(r)
	if err != nil {
		return err
	}
	force, err := flagQuery(q, "force")
	if err != nil {
		return err
	}
	if r.ContentLength > MaxSnapshotBytes {
		return bodyProblem(&http.MaxBytesError{Limit: MaxSnapshotBytes})
	}
	body := &trackedReader{r: r.Body}
	if err := n.LoadSnapshot(r.Context(), body, force); err != nil {
		if body.err != nil {
			return bodyProblem(body.err) // the read error is the real cause
		}
		if body.begun {
			_, _ = io.CopyN(io.Discard, r.Body, snapshotDrain) // lets the client read the response
		}
		return err
	}
	return a.changed(w, r, "snapshot restored", "")
}

// trackedReader records whether it was read, and any error other than io.EOF.
type trackedReader struct {
	r     io.Reader
	begun bool
	err   error
}

// Read implements [io.Reader].
func (n *trackedReader) Read(p []byte) (int, error) {
	n.begun = true
	got, err := n.r.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		n.err = err
	}
	return got, err
}

// SaveSnapshot copies the network's state to w and detects truncation. After an error, the caller
// must discard what was written. Only ctx limits the total duration.
func (c *Client) SaveSnapshot(ctx context.Context, w io.Writer) error {
	resp, err := c.do(ctx, clientRequest{method: http.MethodGet, path: pathSnapshot})
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return responseProblem(resp)
	}
	if err := copyBounded(w, resp.Body, MaxSnapshotBytes); err != nil {
		return fmt.Errorf("save snapshot from %s: %w", c.base, err)
	}
	return nil
}

// RestoreSnapshot replaces the network's state with the snapshot in r, of at most 256 MiB. It
// returns ErrWrongNetwork for a snapshot of another network unless force is set, and ErrBadSnapshot
// for a damaged one. Only ctx limits the total duration.
func (c *Client) RestoreSnapshot(ctx context.Context, r io.Reader, force bool) error {
	path := pathSnapshot
	if force {
		path += "?force"
	}
	resp, err := c.do(ctx, clientRequest{method: http.MethodPut, path: path, body: r, contentType: typeSnapshot})
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode/100 != 2 {
		return responseProblem(resp)
	}
	return nil
}
