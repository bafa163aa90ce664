package network

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
)

const (
	// snapshotBuffer is how many bytes of a snapshot are buffered before the response starts. An
	// error up to that point can still be sent as a problem document.
	snapshotBuffer = 64 << 10
	// snapshotDrain is how many bytes of a rejected snapshot are drained. A client that is
	// disconnected while it sends would not see the response.
	snapshotDrain = 8 << 20
)

// snapshotter is the part of a Member that the routes for snapshots use.
type snapshotter interface {
	SaveSnapshot(ctx context.Context, w io.Writer) error
	LoadSnapshot(ctx context.Context, r io.Reader, force bool) error
}

// checkSave rejects a request whose response could not carry a snapshot. The request has no input.
func checkSave(r *admin.Request) (none struct{}, err error) {
	if r.Method == http.MethodHead {
		return none, httpapi.Problemf(httpapi.ErrMethod, "HEAD is not supported, because each GET creates a new snapshot")
	}
	if !r.ProtoAtLeast(1, 1) {
		return none, httpapi.Problemf(httpapi.ErrInvalid, "a snapshot requires HTTP/1.1, because an HTTP/1.0 client cannot detect a truncated response")
	}
	return none, nil
}

// serveSave streams the snapshot with chunked encoding, whose final chunk marks it as complete.
// An error after the first chunk aborts the connection, so that the client detects the truncation.
func serveSave[S snapshotter](state S, w http.ResponseWriter, r *admin.Request, _ struct{}) error {
	started := &startedWriter{w: w}
	err := saveBuffered(r.Context(), state, started)
	if err != nil && started.started {
		panic(http.ErrAbortHandler)
	}
	return err
}

// saveBuffered writes the snapshot to w. After an error it discards the buffered bytes.
func saveBuffered(ctx context.Context, state snapshotter, w io.Writer) error {
	out := bufio.NewWriterSize(w, snapshotBuffer)
	if err := state.SaveSnapshot(ctx, out); err != nil {
		return err
	}
	return out.Flush()
}

// startedWriter sets the Content-Type on the first write and records that the response has started.
type startedWriter struct {
	w       http.ResponseWriter
	started bool
}

// Write implements [io.Writer].
func (s *startedWriter) Write(b []byte) (int, error) {
	if !s.started {
		s.w.Header().Set("Content-Type", "application/octet-stream")
		s.started = true
	}
	return s.w.Write(b)
}

func parseLoad(r *admin.Request) (force bool, err error) {
	force, err = r.Flag("force")
	if err != nil {
		return force, err
	}
	if r.ContentLength > httpapi.MaxSnapshotBytes {
		return force, admin.BodyProblem(&http.MaxBytesError{Limit: httpapi.MaxSnapshotBytes})
	}
	return force, nil
}

// serveLoad replaces the network's state with the snapshot in the body.
func serveLoad[S snapshotter](state S, w http.ResponseWriter, r *admin.Request, force bool) error {
	body := &trackedReader{r: r.Body}
	if err := state.LoadSnapshot(r.Context(), body, force); err != nil {
		if body.err != nil {
			return admin.BodyProblem(body.err) // the read error is the real cause
		}
		if body.begun {
			_, _ = io.CopyN(io.Discard, r.Body, snapshotDrain) // lets the client read the response
		}
		return err
	}
	return admin.Changed(w, r, "snapshot restored", "")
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
