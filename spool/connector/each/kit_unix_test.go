//go:build unix

package each

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// fixture is an inbox and an outbox, and records what Run reports.
type fixture struct {
	t       *testing.T
	in, out string
	cfg     Config

	mu      sync.Mutex
	results []Result
	errors  []string
	onError func()
}

// newFixture returns a fixture whose command is a shell script that reads the file from its
// standard input.
func newFixture(t *testing.T, script string) *fixture {
	t.Helper()
	dir := disktest.MemDir(t)
	w := &fixture{t: t, in: filepath.Join(dir, "in"), out: filepath.Join(dir, "out")}
	for _, d := range []string{w.in, w.out} {
		if err := os.Mkdir(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	w.cfg = Config{Inbox: w.in, Command: []string{"sh", "-c", script}, Parallel: 1, Tries: 3, Grace: time.Minute, Report: w.report, OnError: w.recordError}
	w.cfg.seams.backoff = func(int) time.Duration { return 0 }
	w.cfg.seams.second = time.Millisecond
	w.cfg.seams.exitTimeout = 50 * time.Millisecond
	return w
}

func (w *fixture) report(r Result) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.results = append(w.results, r)
}

func (w *fixture) recordError(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.errors = append(w.errors, err.Error())
	if w.onError != nil {
		w.onError()
	}
}

// outcomes returns the results so far, such as "a done" or "a again".
func (w *fixture) outcomes() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	var all []string
	for _, r := range w.results {
		all = append(all, r.Name+" "+string(r.Outcome))
	}
	return all
}

func (w *fixture) errorLog() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return strings.Join(w.errors, "\n")
}

// put publishes files in the inbox, each with its name as content.
func (w *fixture) put(names ...string) {
	w.t.Helper()
	// A command that another test starts now would inherit the open file, and count as its writer until its exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	for _, name := range names {
		staged := filepath.Join(filepath.Dir(w.in), "staged")
		if err := os.WriteFile(staged, []byte(name), 0o644); err != nil {
			w.t.Fatal(err)
		}
		if err := os.Rename(staged, filepath.Join(w.in, name)); err != nil {
			w.t.Fatal(err)
		}
	}
}

// start calls Run in the background and restarts it after an error. stop ends it and returns its
// last result.
func (w *fixture) start() (stop func() error) {
	ctx, cancel := context.WithCancel(w.t.Context())
	ended := make(chan error, 1)
	go func() {
		err := Run(ctx, w.t.Context(), w.cfg)
		// Restart as a supervisor would. The disk may fail, and a process that another test forks
		// inherits the lock until it calls exec.
		for err != nil && ctx.Err() == nil {
			err = Run(ctx, w.t.Context(), w.cfg)
		}
		ended <- err
	}()
	stop = sync.OnceValue(func() error {
		cancel()
		return <-ended
	})
	w.t.Cleanup(func() { _ = stop() })
	return stop
}

// runUntil runs until the outcomes equal want, in any order.
func (w *fixture) runUntil(want ...string) {
	w.t.Helper()
	stop := w.start()
	w.await(want...)
	if err := stop(); err != nil {
		w.t.Error(err)
	}
}

func (w *fixture) await(want ...string) {
	w.t.Helper()
	slices.Sort(want)
	nodetest.Eventually(w.t, "outcomes", func() (bool, string) {
		got := w.outcomes()
		slices.Sort(got)
		return slices.Equal(got, want), fmt.Sprintf("%+v; %v", got, w.errorLog())
	})
}

// files returns the files of a directory as "name=content". It skips subdirectories.
func files(t *testing.T, dir string) (all []string) {
	t.Helper()
	es, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range es {
		if e.IsDir() {
			continue
		}
		content, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if errors.Is(err, fs.ErrNotExist) { // the runner has just claimed it
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, e.Name()+"="+string(content))
	}
	return all
}

// journalFiles returns the entries of try/, later/ and dead/, and the staged outputs.
func (w *fixture) journalFiles() (all []string) {
	w.t.Helper()
	base := filepath.Join(w.in, ".relay", "each")
	for _, dir := range []string{"try/*/*", "later/*/*", "dead/*"} {
		found, err := filepath.Glob(filepath.Join(base, dir))
		if err != nil {
			w.t.Fatal(err)
		}
		for _, f := range found {
			rel, _ := filepath.Rel(base, f)
			all = append(all, rel)
		}
	}
	staged, _ := filepath.Glob(filepath.Join(w.out, ".each", "*", "*"))
	return append(all, staged...)
}

func wantFiles(t *testing.T, what string, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s: got %q, want %q", what, got, want)
	}
}

// dead returns the dead letters.
func (w *fixture) dead() (all []Dead) {
	w.t.Helper()
	if err := (DeadLetters{Inbox: w.in}).Each(w.t.Context(), func(d Dead) error { all = append(all, d); return nil }); err != nil {
		w.t.Fatal(err)
	}
	return all
}
