package bucket

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// In a synctest bubble, the clock starts at midnight on 2000-01-01, which is day 10957.

func TestEachSliceIsAFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		m := mustOpen(t, Config{Dir: dir, Prefix: "p-"})
		mustPut(t, m, "midnight")
		time.Sleep(time.Second)
		mustPut(t, m, "a", "", "b")
		time.Sleep(4 * time.Second) // the very end of slot 1
		mustPut(t, m, "c")
		time.Sleep(time.Nanosecond)
		synctest.Wait() // the slot ends without another Put
		want := map[string]string{"p-10957.0.bucket": "midnight", "p-10957.1.bucket": "a\n\nb\nc"}
		checkPublished(t, dir, want)
		time.Sleep(time.Hour)
		mustPut(t, m, "last")
		mustClose(t, m)
		want["p-10957.722.bucket"] = "last"
		checkPublished(t, dir, want)
	})
}

func TestTakenNameIsNeverReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		for _, entry := range []string{"first", "second", "third"} { // restarts within a slot
			m := mustOpen(t, Config{Dir: dir})
			mustPut(t, m, entry)
			mustClose(t, m)
		}
		want := map[string]string{"10957.0.bucket": "first", "10957.0~2.bucket": "second", "10957.0~3.bucket": "third"}
		checkPublished(t, dir, want)
	})
}

// The clock of a synctest bubble cannot be set back, so the test moves the current slice forward
// instead.
func TestClockSetBackBeginsAnotherSlice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		m := mustOpen(t, Config{Dir: dir, NoJournal: true}) // its name would keep the real slot
		mustPut(t, m, "before")
		m.mu.Lock()
		m.current.slot = slot{10957, 720} // an hour later
		m.mu.Unlock()
		mustPut(t, m, "after")
		mustClose(t, m)
		want := map[string]string{"10957.720.bucket": "before", "10957.0.bucket": "after"}
		checkPublished(t, dir, want)
	})
}

func TestPutCopiesTheEntry(t *testing.T) {
	dir := t.TempDir()
	m := mustOpen(t, Config{Dir: dir, Unit: 24 * time.Hour})
	entry := []byte("mine")
	if err := m.Put(entry); err != nil {
		t.Fatal(err)
	}
	copy(entry, "your")
	mustClose(t, m)
	for _, content := range published(t, dir) {
		if content != "mine" {
			t.Errorf("got %q", content)
		}
	}
}

func TestCustomEncodeAndWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got []string
		m := mustOpen(t, Config{
			Suffix: ".txt", Encode: Lines,
			Write: func(name string, content []byte) error {
				got = append(got, fmt.Sprintf("%s %q", name, content))
				return nil
			},
		})
		mustPut(t, m, "a", "b")
		time.Sleep(time.Second)
		mustPut(t, m, "c")
		mustClose(t, m)
		want := []string{`10957.0.txt "a\nb\n"`, `10957.1.txt "c\n"`}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestFailedWriteIsRetriedWithoutBlockingOtherSlices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got, reported []string
		var broken sync.Map // names that fail
		broken.Store("10957.0.bucket", true)
		m := mustOpen(t, Config{
			Write: func(name string, content []byte) error {
				if _, bad := broken.Load(name); bad {
					return errDisk
				}
				got = append(got, name+" "+string(content))
				return nil
			},
			OnError: func(err error) { reported = append(reported, err.Error()) },
		})
		mustPut(t, m, "a")
		time.Sleep(time.Second)
		mustPut(t, m, "b")
		synctest.Sleep(time.Minute)
		if !slices.Equal(got, []string{"10957.1.bucket b"}) {
			t.Errorf("written while the first slice fails: %q", got)
		}
		if len(reported) < 8 || len(reported) > 12 || !strings.HasPrefix(reported[0], "write 10957.0.bucket: disk fails; retrying in ") {
			t.Errorf("reported errors: %q", reported)
		}
		broken.Clear()
		synctest.Sleep(time.Minute)
		if !slices.Equal(got, []string{"10957.1.bucket b", "10957.0.bucket a"}) {
			t.Errorf("written after the repair: %q", got)
		}
	})
}

func TestEncodeThatFailsIsCalledAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		var calls int
		m := mustOpen(t, Config{Dir: dir, Encode: func(entries [][]byte) ([]byte, error) {
			if calls++; calls < 3 {
				return nil, errors.New("not now")
			}
			return Lines(entries)
		}})
		mustPut(t, m, "a")
		time.Sleep(time.Minute)
		mustClose(t, m)
		checkOnce(t, dir, []string{"a"})
	})
}

func TestFullBufferRejectsEntriesAndEndsTheSlice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var broken atomic.Bool
		var got []string
		time.Sleep(time.Hour) // slot 0 is only the instant of midnight, and would end at once
		m := mustOpen(t, Config{Unit: 24 * time.Hour, MaxPending: 200, Write: func(_ string, content []byte) error {
			if broken.Load() {
				return errDisk
			}
			got = append(got, string(content))
			return nil
		}})
		broken.Store(true)
		x, y := strings.Repeat("x", 100-entryOverhead), strings.Repeat("y", 100-entryOverhead)
		mustPut(t, m, x, y)
		if err := m.Put(nil); !errors.Is(err, ErrFull) {
			t.Fatalf("Put beyond MaxPending: got %v, want ErrFull", err)
		}
		if err := m.Put(make([]byte, 200)); !errors.Is(err, ErrTooLarge) {
			t.Errorf("entry larger than MaxPending: got %v, want ErrTooLarge", err)
		}
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Second, errors.New("enough"))
		defer cancel()
		if err := m.PutWait(ctx, nil); err == nil || err.Error() != "enough" {
			t.Errorf("PutWait: got %v, want the context's cause", err)
		}
		broken.Store(false)
		healed := time.Now()
		if err := m.PutWait(t.Context(), []byte("z")); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(healed); took > retry.Work.Limit() { // the slot has hours to go
			t.Errorf("PutWait returned only after %s", took)
		}
		mustClose(t, m)
		if want := []string{x + "\n" + y, "z"}; !slices.Equal(got, want) {
			t.Errorf("written %q, want %q", got, want)
		}
	})
}

func TestCloseUnblocksPutWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := mustOpen(t, Config{MaxPending: 100, Write: func(string, []byte) error { return errDisk }})
		mustPut(t, m, strings.Repeat("x", 68))
		var waited error
		go func() { waited = m.PutWait(context.Background(), []byte("y")) }()
		synctest.Wait()
		if err := m.Close(); !errors.Is(err, errDisk) || !strings.Contains(err.Error(), "entries lost: 1") {
			t.Errorf("close: %v", err)
		}
		synctest.Wait()
		if !errors.Is(waited, ErrClosed) {
			t.Errorf("PutWait: got %v, want ErrClosed", waited)
		}
	})
}

func TestCloseIsFinal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := mustOpen(t, Config{Write: func(string, []byte) error { return errDisk }})
		mustPut(t, m, "a")
		first := m.Close()
		if second := m.Close(); first == nil || second == nil || first.Error() != second.Error() {
			t.Errorf("%v, then %v", first, second)
		}
		if err := m.Put([]byte("b")); !errors.Is(err, ErrClosed) {
			t.Errorf("Put after Close: got %v, want ErrClosed", err)
		}
	})
}

func TestOpenErrors(t *testing.T) {
	dir := t.TempDir()
	mustOpen(t, Config{Dir: dir})
	linked := t.TempDir()
	if err := os.Symlink(t.TempDir(), filepath.Join(linked, stateDir)); err != nil {
		t.Skip(err)
	}
	cases := map[string]struct {
		cfg  Config
		want error
	}{
		"a prefix that is in use": {Config{Dir: dir}, ErrLocked},
		"a link to elsewhere":     {Config{Dir: linked}, spool.ErrUnsafe},
		"no such directory":       {Config{Dir: filepath.Join(dir, "none")}, os.ErrNotExist},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			if m, err := Open(c.cfg); !errors.Is(err, c.want) {
				t.Errorf("%v, %v; want %v", m, err, c.want)
			}
		})
	}
	mustOpen(t, Config{Dir: dir, Prefix: "other"})
	mustOpen(t, Config{Dir: dir, NoJournal: true, Write: func(string, []byte) error { return nil }}) // needs no lock
}

func TestValidateReportsAllErrors(t *testing.T) {
	err := Config{Unit: time.Microsecond, Prefix: ".a", Suffix: "/", MaxPending: -1}.Validate()
	if err == nil || len(strings.Split(err.Error(), "\n")) != 5 {
		t.Errorf("want five errors, got %v", err)
	}
	write := func(string, []byte) error { return nil }
	bad := map[string]Config{
		"a long unit":               {Dir: "x", Unit: 24*time.Hour + 1},
		"a negative unit":           {Dir: "x", Unit: -1},
		"a journal without Dir":     {Write: write, Journal: true},
		"a journal and none":        {Dir: "d", Journal: true, NoJournal: true},
		"a long name":               {Dir: "x", Prefix: strings.Repeat("p", 217)},
		"a very long name":          {Dir: "x", Suffix: strings.Repeat("s", 300)},
		"a control character":       {Dir: "x", Suffix: "\n"},
		"a prefix with a separator": {Dir: "x", Prefix: "a/b"},
	}
	for name, cfg := range bad {
		if err := cfg.Validate(); err == nil {
			t.Errorf("%s was accepted", name)
		}
	}
	for _, cfg := range []Config{{Dir: "x"}, {Write: write}, {Dir: "x", Prefix: strings.Repeat("p", 216)}, {Dir: "x", Unit: time.Millisecond}} {
		if err := cfg.Validate(); err != nil {
			t.Error(err)
		}
	}
}

func TestConcurrentPutsAreAllWritten(t *testing.T) {
	dir := t.TempDir()
	m := mustOpen(t, Config{Dir: dir, Unit: time.Millisecond})
	var all []string
	var wg sync.WaitGroup
	for g := range 8 {
		for i := range 100 {
			all = append(all, fmt.Sprintf("%d-%d", g, i))
		}
		wg.Go(func() {
			for i := range 100 {
				if err := m.Put(fmt.Appendf(nil, "%d-%d", g, i)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	mustClose(t, m)
	checkOnce(t, dir, all)
	checkStage(t, dir)
}
