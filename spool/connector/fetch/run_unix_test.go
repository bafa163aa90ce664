//go:build unix

package fetch

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

func TestStatusFollowsTheFetcher(t *testing.T) {
	inWorld(t, func(w *world) {
		var resumed atomic.Int32
		w.cfg.OnResume = func() { resumed.Add(1) }
		stop := w.start()
		w.pass(time.Second)
		if got := w.mustFetcher(); !got.IsRunning || !got.IsService || got.Source != w.Location() || got.LastRound.IsZero() {
			t.Errorf("got %+v, want a running service", got)
		}
		if _, err := Once(w.t.Context(), w.cfg); !errors.Is(err, spool.ErrLocked) {
			t.Errorf("a second fetcher: got %v, want ErrLocked", err)
		}
		if err := Retire(w.cfg.Out, w.Location()); !errors.Is(err, spool.ErrLocked) {
			t.Errorf("retiring a running fetcher: got %v, want ErrLocked", err)
		}
		w.onList = func() error { return errCut }
		w.put("a", "1")
		w.pass(time.Hour)
		if got := w.mustFetcher().Blocked; got.Reason != errCut.Reason || time.Since(got.Since) < 59*time.Minute || len(w.errors) != 1 {
			t.Errorf("got %+v and %v, want one report of the outage", got, w.errors)
		}
		w.onList = nil
		w.pass(retry.Work.Limit() + w.cfg.Settle)
		w.wantOutbox("a", "1")
		stop()
		if got := w.mustFetcher(); got.IsRunning || got.Blocked != (Problem{}) || resumed.Load() != 1 {
			t.Errorf("got %+v and %d recoveries, want a stopped fetcher and one", got, resumed.Load())
		}
		w.must(Retire(w.cfg.Out, w.Location()))
		if all, err := Fetchers(w.cfg.Out); len(all) > 0 || err != nil {
			t.Errorf("after retiring it: %+v, %v", all, err)
		}
		if s := w.mustOnce(); s.Fetched > 0 {
			t.Errorf("a retired fetcher has lost its records: %+v", s)
		}
	})
}

func TestBlockerEndsDuringALongRound(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put("a", large(100*chunkBytes))
		w.onList = func() error { return map[bool]error{true: errCut}[w.listings == 1] }
		w.onRead = func(string, int64) error { await.Sleep(w.t.Context(), 10*time.Second); return nil }
		w.start()
		w.pass(2 * statusInterval)
		if got := w.mustFetcher(); got.Blocked != (Problem{}) || len(w.errors) != 1 || len(w.results) > 0 {
			t.Errorf("got %+v after %v, want no blocker during the download", got, w.errors)
		}
	})
}

func TestRunsFromCronShareTheirStatus(t *testing.T) {
	inWorld(t, func(w *world) {
		w.onList = func() error { return errCut }
		_, _ = Once(w.t.Context(), w.cfg)
		if all, err := Fetchers(w.cfg.Out); len(all) > 0 || err != nil {
			t.Errorf("a source that has never worked leaves %+v, %v", all, err)
		}
		w.cfg.Next = func(t time.Time) time.Time { return t.Add(time.Hour) }
		_, _ = Once(w.t.Context(), w.cfg)
		first := w.mustFetcher()
		w.pass(time.Hour)
		_, _ = Once(w.t.Context(), w.cfg)
		if got := w.mustFetcher(); got.IsService || !got.Blocked.Since.Equal(first.Blocked.Since) || time.Until(got.Due) != 2*time.Hour {
			t.Errorf("got %+v after %+v", got, first)
		}
	})
}

func TestLongTextsFitIntoTheStatus(t *testing.T) {
	inWorld(t, func(w *world) {
		long := strings.Repeat("<", 5000)
		w.put(long, "1")
		w.mustOnce()
		w.onList = func() error { return &remote.Failure{Cause: remote.Denied, Reason: long, Remedy: long} }
		_, _ = Once(w.t.Context(), w.cfg)
		if got := w.mustFetcher(); got.Failed.Count != 1 || got.Blocked.Cause != remote.Denied {
			t.Errorf("got %+v", got)
		}
	})
}

func TestRejectedLoginIsNotRepeatedUntilTheCredentialsChange(t *testing.T) {
	inWorld(t, func(w *world) {
		var changed atomic.Bool
		w.onList = func() error { return &remote.Failure{Cause: remote.Credentials, CredentialsChanged: changed.Load} }
		w.start()
		if w.pass(connector.LoginPause + time.Minute); w.listings != 2 {
			t.Errorf("got %d logins, want 2", w.listings)
		}
		w.onList = nil
		changed.Store(true)
		if w.pass(time.Second); w.listings != 3 {
			t.Errorf("got %d logins, want 3", w.listings)
		}
	})
}

func TestRunningFetcherDoesNotStartAfreshInAnotherDirectory(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put("a", "1")
		w.start()
		w.pass(30 * time.Second)
		w.must(os.Rename(w.path(fetchDir), w.path(".relay")))
		w.put("b", "2")
		w.pass(time.Hour)
		if w.wantOutbox("a", "1"); len(w.errors) == 0 || !strings.Contains(w.errors[len(w.errors)-1].Error(), "no longer accessible") {
			t.Errorf("got %v, want a report of the missing directory", w.errors)
		}
		if got := w.mustFetcher(); !got.IsRunning || !strings.Contains(got.Blocked.Reason, "no longer accessible") {
			t.Errorf("the node sees %+v, want a blocked fetcher", got)
		}
	})
}

func TestOriginOutlivesTheRecord(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put("a", "1")
		w.mustOnce()
		w.must(os.Truncate(w.statePath(originsName), maxOriginsBytes))
		w.put("a", "22")
		w.mustOnce()
		clear(w.files)
		w.mustOnce()
		w.mustOnce()
		var got []string
		w.must(FindOrigins(w.t.Context(), w.cfg.Out, func(name string) bool { return name == "a" }, func(o Origin) error {
			got = append(got, fmt.Sprintln(o.Source, o.As, o.Size))
			return nil
		}))
		if want := []string{w.Location() + " a 1\n", w.Location() + " a~2 2\n"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestOriginSurvivesAKill(t *testing.T) {
	for at, isReached := 1, true; isReached && !t.Failed(); at++ {
		inWorld(t, func(w *world) {
			w.put("a", "1")
			w.put("b", "2")
			w.disk.FailAt(at, disktest.ErrPowerCut)
			_, _ = Once(w.t.Context(), w.cfg)
			isReached = len(w.disk.Ops()) >= at
			w.disk.Revive()
			w.mustOnce()
			if got := slices.Compact(w.origins()); !slices.Equal(got, []string{"a", "b"}) {
				t.Errorf("after a kill at step %d, the origins are %q", at, got)
			}
		})
	}
}

func TestPauseAfterARejectedLoginSpansRuns(t *testing.T) {
	inWorld(t, func(w *world) {
		password := filepath.Join(w.t.TempDir(), "password")
		w.must(os.WriteFile(password, []byte("wrong"), 0o600))
		w.cfg.CredentialFiles = []string{"", password}
		w.onList = func() error {
			return &remote.Failure{Cause: remote.Credentials, Reason: "rejected", CredentialsChanged: remote.WatchFiles()}
		}
		for range connector.LoginPause/time.Minute + 2 {
			if _, err := Once(w.t.Context(), w.cfg); remote.CauseOf(err) != remote.Credentials || !strings.Contains(err.Error(), "touched") {
				t.Fatalf("got %v, want the rejection with its pause", err)
			}
			w.pass(time.Minute)
		}
		if w.listings != 2 {
			t.Errorf("got %d logins, want 2", w.listings)
		}
		w.onList = nil
		w.must(os.Chtimes(password, time.Time{}, time.Unix(1, 0)))
		w.mustOnce()
	})
}

func TestSingleRunDoesNotHideAStoppedService(t *testing.T) {
	inWorld(t, func(w *world) {
		stop := w.start()
		w.pass(time.Second)
		stop()
		schedule := w.cfg.Next
		w.cfg.Next = nil
		if w.mustOnce(); !w.mustFetcher().IsMissing() {
			t.Error("the stopped service is no longer reported")
		}
		w.cfg.Next = schedule
		if w.mustOnce(); w.mustFetcher().IsMissing() {
			t.Error("scheduled runs have not replaced the service")
		}
		w.cfg.Next = nil
		w.mustOnce()
		if w.pass(time.Hour); !w.mustFetcher().IsMissing() {
			t.Error("the missed runs are not reported")
		}
	})
}

func TestOutboxOnNFSIsRejectedAtOnce(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put("a", "1")
		w.disk.FailWhen(func(op disktest.Op) error { return map[bool]error{true: syscall.EINVAL}[op.Kind == "rename"] })
		if _, err := Once(w.t.Context(), w.cfg); err == nil || !strings.Contains(err.Error(), "NFS") || w.listings > 0 {
			t.Errorf("got %v after %d listings", err, w.listings)
		}
	})
}
