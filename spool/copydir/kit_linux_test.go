package copydir

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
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
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// The targets of cluster c.
const first, second = "c@first", "c@second"

// rig is a copier with its outbox, in simulated time. The test acts as the producer and as the inboxes.
type rig struct {
	*Copier
	t          *testing.T
	src, out   string
	origin     string // changed only while the copier is stopped
	faults     *disktest.Disk
	openSource func(string) (disk.Dir, error)
	openOutbox func(string) (disk.Dir, error)
	box        *outbox.Outbox
	targets    []string
	granted    map[Grant][]string
	adjust     func(*Config)
	mountPoint atomic.Value
	submounts  atomic.Value                            // separated by spaces
	onRead     atomic.Pointer[func(name string) error] // for the files at the top of src
	lists      atomic.Int64
	stop       func()
}

func run(t *testing.T, test func(r *rig)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(newRig(t)) })
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, src: disktest.MemDir(t), out: disktest.MemDir(t), faults: disktest.New(t), targets: []string{first}, adjust: func(*Config) {}, stop: func() {}}
	r.openSource, r.openOutbox = disk.Open, r.faults.Open
	r.mountPoint.Store("/mnt")
	r.submounts.Store("")
	r.setFree(1 << 40)
	t.Cleanup(func() { r.stop() })
	return r
}

func (r *rig) setFree(bytes int64) {
	r.faults.SetSpace(func(disk.Space) disk.Space { return disk.Space{FreeBytes: bytes, TotalBytes: 100 << 20} })
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) currentRoutes() Routes {
	routes := Routes{Targets: map[string][]string{"c@": r.targets}, Listed: map[string]bool{"c@": true}, Granted: r.granted}
	routes.Admit = func(intake.File) intake.File { return intake.File{To: []intake.Recipient{{Queue: "c@"}}} }
	routes.Urgent = func(name string) bool { return name == "urgent" }
	for _, target := range r.targets {
		routes.Listed[target] = true
	}
	return routes
}

func (r *rig) setTargets(targets ...string) {
	r.targets = targets
	r.SetRoutes(r.currentRoutes())
	r.settle()
}

// start starts or restarts the copier.
func (r *rig) start() {
	r.stop()
	var err error
	copies := NewCopies()
	r.box, err = outbox.Open(r.t.Context(), outbox.Config{Observer: copies, Dir: r.out, OpenDir: r.openOutbox})
	r.must(err)
	cfg := Config{
		Dir: r.src, Outbox: r.box, Enqueue: r.box.Enqueue, BufferBytes: 1 << 30, Intake: intake.Config{Selection: intake.Selection{Subdirectories: true}},
		OpenOutbox: r.openOutbox, Logger: slog.New(slog.DiscardHandler), MountPoint: func(string) string { return fmt.Sprint(r.mountPoint.Load()) },
		MountsBelow: func(string) []string { return strings.Fields(fmt.Sprint(r.submounts.Load())) },
		Copies:      copies, Origin: func(string) string { return r.origin },
		TakeOver: func(context.Context, string, []spool.Candidate) (spool.Matches, error) {
			return spool.Matches{IsFresh: true}, nil
		},
		Verify: func(context.Context, string, []spool.Candidate) (spool.Matches, error) {
			return spool.Matches{}, spool.ErrUnverifiable
		},
		OpenSource: func(path string) (disk.Dir, error) {
			d, err := r.openSource(path)
			return observedDir{d, r}, err
		},
	}
	r.adjust(&cfg)
	r.Copier = New(cfg, r.currentRoutes())
	ctx, cancel := context.WithCancel(r.t.Context())
	go r.Run(ctx)
	r.stop = sync.OnceFunc(func() {
		cancel()
		<-r.stopped
		_ = r.box.Close() // fails after a power cut
	})
	r.settle()
}

// startWithBuffer starts with a buffer for the given number of small files.
func (r *rig) startWithBuffer(files int64) {
	r.adjust = func(c *Config) { c.BufferBytes = files * minCost }
	r.start()
}

// skip records the existing files as skipped, before the first start.
func (r *rig) skip(existing Existing) {
	var log bytes.Buffer
	r.must(SkipExisting(r.t.Context(), existing, &log))
	r.must(errors.Join(os.Mkdir(filepath.Join(r.out, stateName), 0o700), os.WriteFile(filepath.Join(r.out, LogPath), log.Bytes(), 0o600)))
}

func (r *rig) settle() {
	synctest.Sleep(40 * time.Second)
}

func (r *rig) scan() {
	r.Scan()
	r.settle()
}

// The following methods wake the copier, and return when it is idle again. Its step would otherwise run beside the next
// statements of the test, and might or might not see their changes.

func (r *rig) call(ctx context.Context, work func() error) error {
	defer synctest.Wait()
	return r.Copier.call(ctx, work)
}

func (r *rig) SetInbox(target string, in Inbox) {
	r.Copier.SetInbox(target, in)
	synctest.Wait()
}

func (r *rig) NewCheckpoint() *Checkpoint {
	defer synctest.Wait()
	return r.Copier.NewCheckpoint()
}

func (r *rig) NewSettledCheckpoint() *Checkpoint {
	defer synctest.Wait()
	return r.Copier.NewSettledCheckpoint()
}

func (r *rig) closeCheckpoint(p *Checkpoint) {
	p.Close()
	synctest.Wait()
}

func (r *rig) path(name string) string { return filepath.Join(r.src, name) }

// write takes files as NAME=CONTENT. They get the simulated time, because the real clock may not tick between two writes.
func (r *rig) write(files ...string) {
	for _, file := range files {
		name, content, _ := strings.Cut(file, "=")
		r.must(os.MkdirAll(filepath.Dir(r.path(name)), 0o755))
		r.must(os.WriteFile(r.path(name), []byte(content), 0o644))
		r.must(os.Chtimes(r.path(name), time.Now(), time.Now()))
	}
}

// take delivers the files that are queued now. A star follows the name of an executable file.
func (r *rig) take(target string) (files []string) {
	q, err := r.box.Queue(target)
	r.must(err)
	items, err := q.Dequeue(r.t.Context(), 1000)
	r.must(err)
	for _, it := range items {
		f, err := q.Open(it)
		r.must(err)
		content, err := io.ReadAll(io.NewSectionReader(f, 0, it.Size))
		r.must(errors.Join(err, f.Close()))
		name := it.Name
		if it.IsExecutable() {
			name += "*"
		}
		files = append(files, name+"="+string(content))
	}
	errs, err := q.Finish(r.t.Context(), items)
	r.must(errors.Join(append(errs, err)...))
	synctest.Wait() // a receipt wakes a copier that withholds copies
	return files
}

// want delivers files until none follows, and compares them.
func (r *rig) want(target string, want ...string) {
	r.t.Helper()
	var got []string
	for files := r.take(target); len(files) > 0; files = r.take(target) {
		got = append(got, files...)
		r.settle()
	}
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		r.t.Fatalf("%s got %.30q, want %.30q; status %+v", target, got, want, r.Status())
	}
}

func (r *rig) wantStatus(what string, holds func(Status) bool) {
	r.t.Helper()
	if s := r.Status(); !holds(s) {
		r.t.Fatalf("want %s, got %+v", what, s)
	}
}

func (r *rig) wantReason(name, text string) {
	r.t.Helper()
	found, err := r.Waiting(r.t.Context(), func(other string) bool { return other == name }, 1)
	synctest.Wait() // a step follows the call
	if r.must(err); !strings.Contains(found[name].Text, text) {
		r.t.Fatalf("%s %q, want %q", name, found[name].Text, text)
	}
}

func numbered(n int) (files []string) {
	for i := range n {
		files = append(files, fmt.Sprintf("d/%02d=%02d", i, i))
	}
	return files
}

type observedDir struct {
	disk.Dir
	r *rig
}

func (d observedDir) Unwrap() disk.Dir { return d.Dir }

func (d observedDir) List() (disk.Lister, error) {
	d.r.lists.Add(1)
	return d.Dir.List()
}

func (d observedDir) Open(name string) (disk.File, error) {
	f, err := d.Dir.Open(name)
	if hook := d.r.onRead.Load(); hook != nil && err == nil {
		return hookedFile{f, func() error { return (*hook)(name) }}, nil
	}
	return f, err
}

type hookedFile struct {
	disk.File
	afterRead func() error
}

func (f hookedFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(p, offset)
	return n, cmp.Or(f.afterRead(), err)
}
