package store

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestWriteMayHangForAnyTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls []bool
		g := &guard{withdraw: func(withdrawn bool) { calls = append(calls, withdrawn) }, failed: func(err error) { t.Error(err) }}
		hung, end := context.WithTimeout(t.Context(), time.Hour)
		defer end()
		err := g.do(t.Context(), "write", func() error { <-hung.Done(); return nil })
		if err != nil || !slices.Equal(calls, []bool{true, false}) || g.problem() != "" {
			t.Errorf("%v, withdrew %v, %q", err, calls, g.problem())
		}
	})
}

// A write to a full disk succeeds once there is free space, however long that takes.
func TestWriteWaitsForFreeSpace(t *testing.T) {
	full := &fs.PathError{Op: "write", Path: "raft.db", Err: syscall.ENOSPC}
	synctest.Test(t, func(t *testing.T) {
		var calls []bool
		s := New(nil, func(withdrawn bool) { calls = append(calls, withdrawn) }, func(err error) { t.Error(err) })
		freedAt := time.Now().Add(time.Hour)
		err := s.guard.do(t.Context(), "write", func() error {
			if time.Now().Before(freedAt) {
				return full
			}
			if !strings.Contains(s.Problem(), "no space left") {
				t.Errorf("Problem() = %q, want a full disk", s.Problem())
			}
			return nil
		})
		if err != nil || !slices.Equal(calls, []bool{true, false}) || s.Problem() != "" {
			t.Errorf("%v, withdrew %v, %q", err, calls, s.Problem())
		}
	})
	synctest.Test(t, func(t *testing.T) {
		s := New(nil, func(bool) {}, func(err error) { t.Error(err) })
		time.AfterFunc(time.Hour, s.StopWaiting)
		if err := s.guard.do(t.Context(), "write", func() error { return full }); !errors.Is(err, ErrDisk) || s.Problem() != "" {
			t.Errorf("after StopWaiting: %v, %q", err, s.Problem())
		}
	})
}

// A failed fsync may have lost data, and a later fsync cannot restore it even if there is free
// space.
func TestSyncOnFullDiskPoisonsTheStore(t *testing.T) {
	for _, err := range []error{syscall.ENOSPC, &fs.PathError{Op: "sync", Path: "raft.db", Err: syscall.ENOSPC}} {
		failures := 0
		s := New(nil, func(bool) {}, func(error) { failures++ })
		if got := s.guard.do(t.Context(), "write", func() error { return err }); !errors.Is(got, ErrDisk) || failures != 1 {
			t.Errorf("%v: %v, failed %d times", err, got, failures)
		}
	}
}

// A suspended process receives only one tick when it resumes, however long the pause was.
func TestFewTicksDoNotCountAsAHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &guard{withdraw: func(bool) { t.Error("the node withdrew from raft") }}
		if err := g.do(t.Context(), "write", func() error { time.Sleep(2 * tick); return nil }); err != nil {
			t.Error(err)
		}
	})
}

// One write completes and is about to report that, just when another write starts to count as hung.
func TestGuardStaysWithdrawnForTheWriteThatHangsLast(t *testing.T) {
	withdrawn := false
	back, again := make(chan struct{}), make(chan struct{}, 2)
	g := &guard{withdraw: func(now bool) {
		if now {
			again <- struct{}{}
		} else {
			close(back)
			select { // gives the other write time to overtake this one, if it could
			case <-again:
			case <-time.After(20 * time.Millisecond):
			}
		}
		withdrawn = now
	}}
	g.recordHang(time.Now())
	<-again
	var both sync.WaitGroup
	both.Go(func() { _ = g.finish("write", nil, true) })
	<-back
	both.Go(func() { g.recordHang(time.Now()) })
	both.Wait()
	if !withdrawn || g.problem() == "" {
		t.Error("the node rejoined raft while a write hangs")
	}
}

func TestStoreThatHangsIsNotClosed(t *testing.T) {
	s := New(nil, func(bool) {}, func(error) {})
	s.guard.recordHang(time.Now())
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}
