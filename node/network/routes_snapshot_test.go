package network

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// snapshotFuncs are the source and the destination of snapshots. A test may replace them between requests.
type snapshotFuncs struct {
	save func(context.Context, io.Writer) error
	load func(context.Context, io.Reader, bool) error
}

func (f *snapshotFuncs) SaveSnapshot(ctx context.Context, w io.Writer) error { return f.save(ctx, w) }

func (f *snapshotFuncs) LoadSnapshot(ctx context.Context, r io.Reader, force bool) error {
	return f.load(ctx, r, force)
}

func newSnapshotAdmin(f *snapshotFuncs) http.Handler {
	find := func() (*snapshotFuncs, error) { return f, nil }
	return admin.New(admin.Config{}, admin.Handlers{
		"GET /v1/snapshot": admin.OnParsed(find, checkSave, serveSave),
		"PUT /v1/snapshot": admin.OnParsed(find, parseLoad, serveLoad),
	})
}

// zeros is an endless source of zero bytes.
type zeros struct{}

func (zeros) ReadAt(p []byte, _ int64) (int, error) { clear(p); return len(p), nil }

func mustRandom(t *testing.T, n int) []byte {
	t.Helper()
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return b
}

func TestSnapshotRoundTrip(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		state := mustRandom(t, 5<<20+1) // exceeds admin.MaxBodyBytes
		var restored []byte
		var forced bool
		c := apitest.NewClient(t, newSnapshotAdmin(&snapshotFuncs{
			save: func(_ context.Context, w io.Writer) error {
				_, err := io.Copy(w, iotest.HalfReader(bytes.NewReader(state)))
				return err
			},
			load: func(_ context.Context, r io.Reader, force bool) (err error) {
				forced = force
				restored, err = io.ReadAll(r)
				return err
			},
		}))
		for _, force := range []bool{false, true} {
			var saved bytes.Buffer
			if err := c.SaveSnapshot(t.Context(), &saved); err != nil || !bytes.Equal(saved.Bytes(), state) {
				t.Fatalf("saved %d bytes of %d, %v", saved.Len(), len(state), err)
			}
			// The length of this reader is unknown, so the upload is chunked.
			if err := c.RestoreSnapshot(t.Context(), iotest.DataErrReader(&saved), force); err != nil || !bytes.Equal(restored, state) || forced != force {
				t.Fatalf("restored %d bytes of %d, force %t, %v", len(restored), len(state), forced, err)
			}
		}
	})
}

// The first bytes arrive before the last are written, so the snapshot is not buffered as a whole.
func TestSnapshotIsStreamed(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		arrived := make(chan struct{})
		h := newSnapshotAdmin(&snapshotFuncs{save: func(ctx context.Context, w io.Writer) error {
			if _, err := w.Write(make([]byte, 1<<20)); err != nil {
				return err
			}
			select {
			case <-arrived:
				_, err := w.Write([]byte("end"))
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}})
		c := apitest.NewClient(t, h)
		got := 0
		w := writerFunc(func(p []byte) (int, error) {
			if got == 0 {
				close(arrived)
			}
			got += len(p)
			return len(p), nil
		})
		if err := c.SaveSnapshot(t.Context(), w); err != nil || got != 1<<20+3 {
			t.Errorf("%d bytes, %v", got, err)
		}
	})
}

type writerFunc func(p []byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// The client always detects a truncated snapshot. After an early failure it also gets the cause.
func TestFailedSnapshotIsDetected(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		for _, written := range []int{0, 1, snapshotBuffer, snapshotBuffer + 1, 1 << 20} {
			c := apitest.NewClient(t, newSnapshotAdmin(&snapshotFuncs{save: func(_ context.Context, w io.Writer) error {
				if _, err := w.Write(make([]byte, written)); err != nil {
					return err
				}
				return fmt.Errorf("%w: leadership lost", httpapi.ErrNoLeader)
			}}))
			err := c.SaveSnapshot(t.Context(), io.Discard)
			if err == nil {
				t.Errorf("after %d bytes: the truncation was not detected", written)
			}
			if written <= snapshotBuffer && !errors.Is(err, httpapi.ErrNoLeader) {
				t.Errorf("after %d bytes: got %v, want the reason", written, err)
			}
		}
		c := apitest.NewClient(t, newSnapshotAdmin(&snapshotFuncs{save: func(_ context.Context, w io.Writer) error {
			_, err := w.Write(make([]byte, 1<<20))
			return err
		}}))
		full := errors.New("disk full")
		if err := c.SaveSnapshot(t.Context(), writerFunc(func([]byte) (int, error) { return 0, full })); !errors.Is(err, full) {
			t.Errorf("a writer that fails: %v", err)
		}
	})
}

func TestSnapshotNeedsChunks(t *testing.T) {
	t.Parallel()
	h := newSnapshotAdmin(&snapshotFuncs{})
	r := httptest.NewRequest("GET", "/v1/snapshot", nil)
	r.Host, r.Proto, r.ProtoMinor = "localhost", "HTTP/1.0", 0
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	apitest.WantRejection(t, "HTTP/1.0", w.Result(), 422, "invalid")
	if resp := apitest.Request(h, "HEAD", "/v1/snapshot", "localhost", nil); resp.StatusCode != 405 {
		t.Errorf("HEAD: %d, want 405", resp.StatusCode)
	}
}

func TestRejectedRestore(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		n := &snapshotFuncs{}
		c := apitest.NewClient(t, newSnapshotAdmin(n))

		n.load = func(context.Context, io.Reader, bool) error {
			return fmt.Errorf("%w: of 1234", httpapi.ErrWrongNetwork)
		}
		body := &readCounter{r: bytes.NewReader(make([]byte, 4<<20))}
		err := c.RestoreSnapshot(t.Context(), body, false)
		if !errors.Is(err, httpapi.ErrWrongNetwork) || !strings.Contains(err.Error(), "of 1234") || body.n != 0 {
			t.Errorf("rejected before the body: %v, %d bytes were sent", err, body.n)
		}

		n.load = func(_ context.Context, r io.Reader, _ bool) error {
			_, _ = io.ReadFull(r, make([]byte, 16))
			return httpapi.ErrBadSnapshot
		}
		if err := c.RestoreSnapshot(t.Context(), bytes.NewReader(make([]byte, 4<<20)), false); !errors.Is(err, httpapi.ErrBadSnapshot) {
			t.Errorf("rejected after the first bytes: %v, want ErrBadSnapshot", err)
		}

		n.load = func(_ context.Context, r io.Reader, _ bool) error {
			_, err := io.Copy(io.Discard, r)
			return fmt.Errorf("%w: %w", httpapi.ErrBadSnapshot, err)
		}
		cut := io.MultiReader(strings.NewReader("half"), iotest.ErrReader(errors.New("disk")))
		if err := c.RestoreSnapshot(t.Context(), cut, false); err == nil {
			t.Error("a truncated snapshot was restored")
		}
	})
}

type readCounter struct {
	r io.Reader
	n int
}

func (c *readCounter) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += n
	return n, err
}

func TestSnapshotsAreBounded(t *testing.T) {
	t.Parallel()
	var took int64
	n := &snapshotFuncs{load: func(_ context.Context, r io.Reader, _ bool) (err error) {
		took, err = io.Copy(io.Discard, r)
		return fmt.Errorf("%w: %w", httpapi.ErrBadSnapshot, err)
	}}
	h := newSnapshotAdmin(n)
	put := func(length int64) *http.Response {
		r := httptest.NewRequest(http.MethodPut, "/v1/snapshot", io.NewSectionReader(zeros{}, 0, httpapi.MaxSnapshotBytes+1))
		r.Host, r.ContentLength = "localhost", length
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w.Result()
	}
	apitest.WantRejection(t, "one byte more", put(-1), 413, "too-large")
	if took != httpapi.MaxSnapshotBytes {
		t.Errorf("took %d bytes", took)
	}
	n.load = nil // panics when called
	apitest.WantRejection(t, "one byte more, announced", put(httpapi.MaxSnapshotBytes+1), 413, "too-large")
}
