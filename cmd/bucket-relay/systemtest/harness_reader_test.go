package systemtest

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// action is what a consumer does with a file in its inbox.
type action int

const (
	leave  action = iota // read the file and keep it in the inbox
	remove               // delete the file
	move                 // rename the file out of the inbox
)

// reader plays the consumer of an inbox. It scans continuously, reads each file as soon as it
// appears, and takes some files. It ignores the .relay directory. It records as a fault any
// incomplete file, unknown name, or file that vanishes or is replaced.
type reader struct {
	t        testing.TB
	dirs     []string
	movedDir string // destination of the action move
	identify func(name string, body []byte) (id string, err error)
	take     func(name string) action
	stopOnce sync.Once
	stopping chan struct{}
	ended    chan struct{}

	mu     sync.Mutex
	left   map[string]os.FileInfo // files still in the inbox, by path
	count  map[string]int         // how often each file was published, by id
	names  map[string][]string    // the published names, by id
	faults []string
}

// readInbox starts reading an inbox of samples. take chooses the action for each file; nil leaves
// all files. The reader stops when check is called or the test ends.
func readInbox(t testing.TB, dir string, take func(name string) action) *reader {
	t.Helper()
	return readInboxOf(t, dir, identifySample, take)
}

// readInboxOf is readInbox for files that are not samples. identify returns a file's ID, or an
// error if the file is damaged.
func readInboxOf(t testing.TB, dir string, identify func(string, []byte) (string, error), take func(string) action) *reader {
	t.Helper()
	return readInboxesOf(t, []string{dir}, identify, take)
}

// readInboxesOf is readInboxOf for inboxes that share the files, as in a cluster of mode one. Each
// file must arrive in exactly one of them.
func readInboxesOf(t testing.TB, dirs []string, identify func(string, []byte) (string, error), take func(string) action) *reader {
	t.Helper()
	r := &reader{
		t: t, dirs: dirs, movedDir: t.TempDir(), identify: identify, take: take,
		stopping: make(chan struct{}), ended: make(chan struct{}),
		left: map[string]os.FileInfo{}, count: map[string]int{}, names: map[string][]string{},
	}
	go r.readLoop()
	t.Cleanup(func() {
		r.stop()
		if t.Failed() && len(r.faults) > 0 {
			t.Logf("%s: faults seen by the consumer: %q", r.label(), r.faults)
		}
	})
	return r
}

// takeAll is a consumer that leaves the inbox empty.
func takeAll(string) action { return remove }

// takeSome is a consumer that removes, moves or leaves a file depending only on its name.
func takeSome(name string) action {
	sum := 0
	for _, c := range []byte(name) {
		sum += int(c)
	}
	return []action{remove, move, remove, leave}[sum%4]
}

// stop stops the reader and waits for its goroutine.
func (r *reader) stop() {
	r.stopOnce.Do(func() { close(r.stopping) })
	<-r.ended
}

func (r *reader) readLoop() {
	defer close(r.ended)
	tick := time.NewTicker(3 * time.Millisecond)
	defer tick.Stop()
	for {
		if err := r.scan(); err != nil {
			r.fault("inbox: %v", err)
		}
		select {
		case <-r.stopping:
			return
		case <-tick.C:
		}
	}
}

// scan reads every file that has appeared since the last scan.
func (r *reader) scan() error {
	for _, dir := range r.dirs {
		names, err := listNames(dir)
		if err != nil {
			return err
		}
		for _, name := range names {
			path := filepath.Join(dir, name)
			r.mu.Lock()
			_, known := r.left[path]
			r.mu.Unlock()
			if !known && name != ".relay" {
				r.read(path)
			}
		}
	}
	return nil
}

func listNames(dir string) ([]string, error) {
	d, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	names, err := d.Readdirnames(-1)
	return names, errors.Join(err, d.Close())
}

// read verifies one file, counts it and applies the consumer's action.
func (r *reader) read(path string) {
	name := filepath.Base(path)
	body, info, err := readWhole(path)
	if err != nil {
		r.fault("cannot read %q: %v", path, err)
		return
	}
	id, err := r.identify(name, body)
	if err != nil {
		r.fault("%q is damaged: %v", path, err)
	}
	r.mu.Lock()
	r.left[path] = info
	if err == nil {
		r.count[id]++
		r.names[id] = append(r.names[id], name)
	}
	r.mu.Unlock()
	if r.take == nil {
		return
	}
	switch r.take(name) {
	case remove:
		err = os.Remove(path)
	case move:
		err = os.Rename(path, filepath.Join(r.movedDir, name))
	default:
		return
	}
	if err != nil {
		r.fault("%q vanished: %v", path, err)
	}
	r.mu.Lock()
	delete(r.left, path) // the name may be reused
	r.mu.Unlock()
}

// readWhole returns a file's content and the FileInfo of the same open file.
func readWhole(path string) (body []byte, info os.FileInfo, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = f.Close() }()
	if info, err = f.Stat(); err != nil {
		return nil, nil, err
	}
	var buf bytes.Buffer
	_, err = buf.ReadFrom(f)
	return buf.Bytes(), info, err
}

func (r *reader) fault(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.faults) < 20 {
		r.faults = append(r.faults, fmt.Sprintf(format, args...))
	}
}

// seen returns the number of distinct files published so far.
func (r *reader) seen() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.count)
}

// namesOf lists the names under which a file was published.
func (r *reader) namesOf(id string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]string(nil), r.names[id]...)
}

// await waits until n different files have been published.
func (r *reader) await(limit time.Duration, n int) {
	r.t.Helper()
	var missing []string
	var listedAt time.Time
	nodetest.Within(r.t, limit, fmt.Sprintf("%d files in %s", n, r.label()), func() (bool, string) {
		seen := r.seen()
		if time.Since(listedAt) > time.Second { // too slow to do on every poll
			missing, listedAt = r.missing(n, 5), time.Now()
		}
		return seen >= n, fmt.Sprintf("%d files, missing e.g. %q", seen, missing)
	})
}

// label names the inboxes in failure messages.
func (r *reader) label() string { return filepath.Base(r.dirs[0]) }

// missing lists the samples from 0 to n-1 that were never seen. The second argument is the maximum
// length of the list.
func (r *reader) missing(n, some int) (ids []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := 0; i < n && len(ids) < some; i++ {
		if r.count[strconv.Itoa(i)] == 0 {
			ids = append(ids, strconv.Itoa(i))
		}
	}
	return ids
}

// check stops the reader and scans once more. It fails the test unless each sample from 0 to n-1
// was published exactly once and intact, and the files left in the inbox are unchanged.
func (r *reader) check(n int) {
	r.t.Helper()
	ids := make([]string, n)
	for i := range ids {
		ids[i] = strconv.Itoa(i)
	}
	r.checkIDs(ids...)
}

// checkIDs is like check, but expects exactly the given IDs, as returned by the reader's identify
// function.
func (r *reader) checkIDs(ids ...string) {
	r.t.Helper()
	r.stop()
	if err := r.scan(); err != nil {
		r.t.Fatal(err)
	}
	r.checkLeft()
	for _, f := range r.faults {
		r.t.Error(f)
	}
	lost, twice := 0, 0
	want := map[string]bool{}
	for _, id := range ids {
		want[id] = true
		switch c := r.count[id]; {
		case c == 0:
			if lost++; lost <= 5 {
				r.t.Errorf("%s: file %s is lost", r.label(), id)
			}
		case c > 1:
			if twice++; twice <= 5 {
				r.t.Errorf("%s: file %s was published %d times: %q", r.label(), id, c, r.names[id])
			}
		}
	}
	for id := range r.count {
		if !want[id] {
			r.t.Errorf("%s: unexpected file %s", r.label(), id)
		}
	}
	if lost+twice > 0 {
		r.t.Errorf("%s: of %d files %d lost, %d published twice", r.label(), len(ids), lost, twice)
	}
}

// checkLeft rereads the files left in the inbox. The relay must not touch a published file.
func (r *reader) checkLeft() {
	for path, was := range r.left {
		body, is, err := readWhole(path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			r.fault("%q vanished", path)
		case err != nil:
			r.fault("%q: %v", path, err)
		case !os.SameFile(was, is):
			r.fault("%q was replaced", path)
		default:
			if _, err := r.identify(filepath.Base(path), body); err != nil {
				r.fault("%q was damaged after it was published: %v", path, err)
			}
		}
	}
}
