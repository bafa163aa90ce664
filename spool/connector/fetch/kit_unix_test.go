//go:build unix

package fetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// partner is a source in memory. Its clock advances by a second with each change.
type partner struct {
	mu       sync.Mutex
	files    map[string]remoteFile
	clock    time.Time
	etags    bool // behave like S3
	queued   int  // list each file as the first of this many equal messages
	listings int
	requests int   // other than listings
	sent     int64 // bytes of content

	// The hooks may be nil, and are called without mu.
	onList   func() error
	omits    func(name string) bool
	onRead   func(name string, offset int64) error // before each chunk
	onRemove func(name string) error
}

type remoteFile struct {
	content  string
	modified time.Time
}

const chunkBytes = 32

func (p *partner) Location() string {
	if p.etags {
		return "s3://orders/out/"
	}
	return "sftp://acme@partner.test:22/out"
}

func (p *partner) Close() error { return nil }

func (p *partner) put(name, content string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clock = p.clock.Add(time.Second)
	p.files[name] = remoteFile{content, p.clock}
}

func (p *partner) putOld(name, content string, age time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.files[name] = remoteFile{content, p.clock.Add(-age)}
}

func (p *partner) names() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Sorted(maps.Keys(p.files))
}

func (p *partner) versionLocked(name string) remote.Version {
	f := p.files[name]
	v := remote.Version{Name: name, Size: int64(len(f.content)), ModTime: f.modified}
	if p.etags {
		v.ETag = shortHash(f.content)
	} else if p.queued > 1 {
		v.ETag = fmt.Sprint("queued-", p.queued)
	}
	return v
}

func (p *partner) List(_ context.Context, enter func(string) bool, page func([]remote.Entry) error) (err error) {
	p.mu.Lock()
	p.listings++
	p.mu.Unlock()
	if p.onList != nil {
		if err = p.onList(); err != nil && !errors.Is(err, remote.ErrPartial) {
			return err
		}
	}
	var entries []remote.Entry
	p.mu.Lock()
	for name := range p.files {
		isListed := p.omits == nil || !p.omits(name)
		for dir := path.Dir(name); dir != "." && dir != "/" && isListed; dir = path.Dir(dir) {
			isListed = enter != nil && enter(dir)
		}
		if isListed {
			entries = append(entries, remote.Entry{Version: p.versionLocked(name)})
		}
	}
	p.mu.Unlock()
	for chunk := range slices.Chunk(entries, 1000) {
		if err := page(chunk); err != nil {
			return err
		}
	}
	return err
}

// current returns the content of a version.
func (p *partner) current(v remote.Version) (string, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.requests++
	f, ok := p.files[v.Name]
	if !ok {
		return "", remote.ErrGone
	}
	if !p.versionLocked(v.Name).Same(v) {
		return "", remote.ErrChanged
	}
	return f.content, nil
}

func (p *partner) Read(ctx context.Context, v remote.Version, have *io.SectionReader, w io.Writer) error {
	var offset int64
	if have != nil {
		offset = have.Size()
	}
	for {
		if p.onRead != nil {
			if err := p.onRead(v.Name, offset); err != nil {
				return err
			}
		}
		content, err := p.current(v)
		if err = cmp.Or(err, ctx.Err()); err != nil || offset == v.Size {
			return err
		}
		n, err := io.WriteString(w, content[offset:min(offset+chunkBytes, v.Size)])
		if err != nil {
			return err
		}
		offset += int64(n)
		p.mu.Lock()
		p.sent += int64(n)
		p.mu.Unlock()
	}
}

func (p *partner) Remove(ctx context.Context, v remote.Version) error { return p.Move(ctx, v, "") }

func (p *partner) Restore(_ context.Context, e remote.Entry) error {
	p.files[e.Former] = p.files[e.Name]
	delete(p.files, e.Name)
	return nil
}

func (p *partner) Move(_ context.Context, v remote.Version, dir string) error {
	if p.onRemove != nil {
		if err := p.onRemove(v.Name); err != nil {
			return err
		}
	}
	if _, err := p.current(v); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if dir != "" {
		p.files[strings.TrimPrefix(path.Join(dir, v.Name), "/out/")] = p.files[v.Name]
	}
	delete(p.files, v.Name)
	return nil
}

var (
	errCut    = &remote.Failure{Cause: remote.Unreachable, Reason: "connection reset", Remedy: "wait"}
	errDenied = &remote.Failure{Cause: remote.Denied, Reason: "permission denied", Remedy: "ask", MayConcernFile: true}
)

// world is a partner, an outbox, and a record of what a fetcher has reported.
type world struct {
	*partner
	t       *testing.T
	cfg     Config
	disk    *disktest.Disk
	results []Result
	errors  []error
}

func newWorld(t *testing.T) *world {
	t.Helper()
	w := &world{t: t, disk: disktest.New(t), partner: &partner{files: map[string]remoteFile{}, clock: time.Unix(1_700_000_000, 0).UTC()}}
	w.cfg = Config{
		Source: w.partner, Out: disktest.MemDir(t), Parallel: 3, Settle: DefaultSettle, OpenDir: w.disk.Open, checkpointBytes: largeDivisor * chunkBytes,
		Report:  func(r Result) { w.results = append(w.results, r) },
		OnError: func(err error) { w.mu.Lock(); defer w.mu.Unlock(); w.errors = append(w.errors, err) },
	}
	return w
}

// inWorld runs a test with a simulated clock.
func inWorld(t *testing.T, test func(w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(newWorld(t)) })
}

func (w *world) mustOnce() Summary {
	w.t.Helper()
	w.results = nil
	s, err := Once(w.t.Context(), w.cfg)
	if err != nil {
		w.t.Fatal(err)
	}
	return s
}

// start runs a fetcher with a round every minute, and returns the function that stops it.
func (w *world) start() (stop func()) {
	w.cfg.Next = func(t time.Time) time.Time { return t.Add(time.Minute) }
	ctx, cancel := context.WithCancel(w.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		if _, err := Run(ctx, w.cfg); err != nil {
			w.t.Error(err)
		}
	})
	stop = func() { cancel(); wg.Wait() }
	w.t.Cleanup(stop)
	return stop
}

// pass advances the simulated clock. The lock orders the test's earlier accesses before the fetcher's next listing.
func (w *world) pass(d time.Duration) {
	w.mu.Lock()
	timer := time.After(d)
	w.mu.Unlock()
	<-timer
	synctest.Wait()
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) path(elements ...string) string {
	return filepath.Join(append([]string{w.cfg.Out}, elements...)...)
}

func (w *world) statePath(name string) string { return w.path(fetchDir, shortHash(w.Location()), name) }

// outbox returns the content of the unclaimed files by their paths.
func (w *world) outbox() map[string]string {
	w.t.Helper()
	files := map[string]string{}
	w.must(fs.WalkDir(os.DirFS(w.cfg.Out), ".", func(name string, e fs.DirEntry, err error) error {
		if name == fetchDir || name == ".relay" {
			return fs.SkipDir
		}
		if err != nil || e.IsDir() {
			return err
		}
		content, err := os.ReadFile(w.path(name))
		files[name] = string(content)
		return err
	}))
	return files
}

// deliver removes the unclaimed files as a node would, and returns them.
func (w *world) deliver() map[string]string {
	w.t.Helper()
	files := w.outbox()
	for name := range files {
		w.must(os.Remove(w.path(name)))
	}
	return files
}

// wantReported checks the names that were reported with an outcome, in order.
func (w *world) wantReported(outcome Outcome, want ...string) {
	w.t.Helper()
	var got []string
	for _, r := range w.results {
		if r.Outcome == outcome {
			got = append(got, r.Name)
		}
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("%s: got %q, want %q\nall: %+v", outcome, got, want, w.results)
	}
}

func (w *world) wantRemote(want ...string) {
	w.t.Helper()
	if got := w.names(); !slices.Equal(got, want) {
		w.t.Errorf("the server has %q, want %q", got, want)
	}
}

// wantOutbox checks the unclaimed files against pairs of name and content.
func (w *world) wantOutbox(pairs ...string) {
	w.t.Helper()
	want := map[string]string{}
	for pair := range slices.Chunk(pairs, 2) {
		want[pair[0]] = pair[1]
	}
	if got := w.outbox(); !maps.Equal(got, want) {
		w.t.Errorf("the outbox has %q, want %q", got, want)
	}
}

func (w *world) mustFetcher() Fetcher {
	w.t.Helper()
	all, err := Fetchers(w.cfg.Out)
	if err != nil || len(all) != 1 {
		w.t.Fatalf("got the fetchers %+v, %v; want one", all, err)
	}
	return all[0]
}

// origins returns the logged names in the outbox, in order.
func (w *world) origins() (names []string) {
	w.t.Helper()
	w.must(FindOrigins(w.t.Context(), w.cfg.Out, func(string) bool { return true }, func(o Origin) error {
		names = append(names, o.As)
		return nil
	}))
	return names
}

func patterns(texts ...string) (all []spool.Pattern) {
	for _, text := range texts {
		p, _ := spool.ParsePattern(text)
		all = append(all, p)
	}
	return all
}

// large returns content of n bytes in which every offset is recognizable.
func large(n int) string {
	var b strings.Builder
	for b.Len() < n {
		fmt.Fprint(&b, b.Len(), ",")
	}
	return b.String()[:n]
}
