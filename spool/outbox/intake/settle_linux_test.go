package intake

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

// timeUntilReady returns the simulated time after which Find returns a file.
func timeUntilReady(t *testing.T, f *Finder) time.Duration {
	t.Helper()
	began := time.Now()
	for len(find(t, f)) == 0 && time.Since(began) < time.Hour {
		time.Sleep(100 * time.Millisecond)
	}
	return time.Since(began).Round(time.Second)
}

func TestShortSettleAppliesOnlyToAnAwaitedFile(t *testing.T) {
	for _, c := range []struct {
		name  string
		await func(*Finder)
		want  time.Duration
	}{
		{"alone", func(*Finder) {}, 10 * time.Second},
		{"wait", func(f *Finder) { f.NewCheckpoint() }, time.Second},
	} {
		for _, cfg := range []Config{{}, {Ordered: true}, {Ready: Quiet}, {Kept: emptyRecord{}}, {Bounds: boundsOfOneFile()}} {
			t.Run(c.name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					cfg.Settle = 10 * time.Second
					cfg.ShortSettle = time.Second
					f, _ := newFinder(t, cfg, "export")
					find(t, f)
					c.await(f)
					if got := timeUntilReady(t, f); got != c.want {
						t.Errorf("%+v: ready after %v, want %v", cfg, got, c.want)
					}
				})
			})
		}
	}
}

func boundsOfOneFile() Bounds {
	b := DefaultBounds
	b.Observe = 1
	return b
}

func TestCheckpointDoesNotHurryALaterFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, dir := newFinder(t, Config{Settle: 10 * time.Second, ShortSettle: time.Second}, "open")
		writer, err := os.OpenFile(filepath.Join(dir, "open"), os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = writer.Close() }()
		f.NewCheckpoint()
		find(t, f)
		write(t, dir, "export")
		f.Rescan()
		if got := timeUntilReady(t, f); got != 10*time.Second {
			t.Errorf("ready after %v", got)
		}
	})
}

func TestShortSettleAppliesAfterARenameWithoutAnEvent(t *testing.T) {
	for name, arrive := range map[string]func(t *testing.T, f *Finder, dir string){
		"pass": func(t *testing.T, f *Finder, dir string) {
			write(t, dir, ".new")
			_ = os.Chtimes(filepath.Join(dir, ".new"), time.Time{}, time.Unix(1, 0)) // the real clock may not tick before the rename
			rename(t, dir, ".new", "file")
			f.Rescan()
		},
		"directory": func(t *testing.T, _ *Finder, dir string) {
			create(t, dir, ".new/sub/file")
			rename(t, dir, ".new", "run")
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			cfg := Config{Settle: 10 * time.Second, ShortSettle: time.Second, Selection: Selection{Subdirectories: true}}
			if name == "directory" {
				cfg.Watch = true
				cfg.Poller = func(context.Context, func()) {} // Find reads the events
			}
			f, dir := newFinder(t, cfg)
			find(t, f)
			arrive(t, f, dir)
			if got := timeUntilReady(t, f); got != time.Second {
				t.Errorf("%s: ready after %v", name, got)
			}
		})
	}
}
