//go:build unix

package fetch

import (
	"context"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

func TestRoundAgesOnlyWithoutProgress(t *testing.T) {
	const observed = 40 * time.Minute
	for name, c := range map[string]struct {
		prepare func(ctx context.Context, w *world)
		want    spool.Status
	}{
		"a listing hangs": {func(ctx context.Context, w *world) {
			w.onList = func() error { <-ctx.Done(); return errCut }
		}, spool.StatusStuck},
		"a download hangs": {func(ctx context.Context, w *world) {
			w.onRead = func(string, int64) error { <-ctx.Done(); return errCut }
		}, spool.StatusStuck},
		"a download is slow": {func(ctx context.Context, w *world) {
			w.onRead = func(string, int64) error { await.Sleep(ctx, time.Minute); return nil }
		}, spool.StatusOK},
		"files settle for long": {func(_ context.Context, w *world) { w.cfg.Settle = 2 * observed }, spool.StatusOK},
		"the next round is far": {func(context.Context, *world) {}, spool.StatusOK},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				ctx, cancel := context.WithCancel(w.t.Context())
				w.put("a", large(100*chunkBytes))
				c.prepare(ctx, w)
				w.cfg.Next = func(t time.Time) time.Time { return t.Add(24 * time.Hour) }
				done := make(chan error)
				go func() { _, err := Run(ctx, w.cfg); done <- err }()
				w.pass(observed)
				if got := w.mustFetcher(); got.LastProgress.IsZero() || connector.StatusByAge(got.LastProgress) != c.want {
					w.t.Errorf("got %+v, want %s", got, c.want)
				}
				cancel()
				w.must(<-done)
			})
		})
	}
}

func TestHungDownloadDoesNotEndABlocker(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put("a", "1")
		w.onRead = func(string, int64) error { await.Sleep(w.t.Context(), 3*statusInterval); return errCut }
		w.start()
		w.pass(5 * statusInterval)
		if got := w.mustFetcher(); got.Blocked.Reason != errCut.Reason {
			w.t.Errorf("got %+v, want the blocker of the first round", got)
		}
	})
}

func TestNotReadyNamesTheFileThatHasWaitedLongest(t *testing.T) {
	inWorld(t, func(w *world) {
		f, err := newFetcher(w.cfg)
		w.must(err)
		began := time.Now()
		for i, names := range [][]string{{"a", "growing"}, {"b", "growing"}, {"c", "growing"}} {
			f.notReady = []remote.Version{{Name: names[0]}, {Name: names[1]}}
			f.status.NotReady = f.describeNotReady(began.Add(time.Duration(i) * time.Hour))
		}
		if got := f.status.NotReady; got.Count != 2 || got.Example != "growing" || !got.Since.Equal(began) {
			w.t.Errorf("got %+v", got)
		}
	})
}

func TestRunsThatNeverEndTheirRoundAge(t *testing.T) {
	inWorld(t, func(w *world) {
		w.mustOnce()
		w.put("b", "1")
		w.onRead = func(name string, _ int64) error {
			if name == "b" {
				await.Sleep(w.t.Context(), time.Minute)
			}
			return nil
		}
		wantAfterTimeout := func(want time.Time) {
			w.t.Helper()
			ctx, cancel := context.WithTimeout(w.t.Context(), 30*time.Second)
			defer cancel()
			if _, err := Once(ctx, w.cfg); err == nil || !w.mustFetcher().InterruptedSince().Equal(want) {
				w.t.Errorf("got %+v after %v, want interruptions since %v", w.mustFetcher(), err, want)
			}
		}
		began := time.Now()
		wantAfterTimeout(time.Time{})
		wantAfterTimeout(began)
		w.putOld("a", "2", time.Hour) // its publication is progress
		wantAfterTimeout(time.Time{})
		began = time.Now()
		wantAfterTimeout(time.Time{})
		wantAfterTimeout(began)
		clear(w.files)
		if w.mustOnce(); w.mustFetcher().Starts != 0 {
			w.t.Errorf("got %+v after a complete round", w.mustFetcher())
		}
	})
}

func TestSlowFileThatHoldsBackAllOthersAges(t *testing.T) {
	inWorld(t, func(w *world) {
		w.cfg.Ordered = true
		w.put("a", large(3*chunkBytes))
		w.onRead = func(_ string, offset int64) error {
			await.Sleep(w.t.Context(), statusInterval)
			return map[bool]error{true: &remote.Failure{Cause: remote.Damaged, Reason: "too short"}}[offset > chunkBytes]
		}
		w.start()
		w.pass(2 * connector.StuckAfter)
		if got := w.mustFetcher(); !connector.IsOverdue(got.Blocked.Since) {
			w.t.Errorf("got %+v, want the blocker of the first round", got)
		}
	})
}
