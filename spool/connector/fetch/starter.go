package fetch

import (
	"cmp"
	"context"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// stopGrace is how long running downloads may continue after a stop. A mailbox server may not hand out their files again.
const stopGrace = 3 * time.Second

// starter starts the downloads of one round. One goroutine owns it.
type starter struct {
	cfg   *Config
	store *store
	stage *stage // is only read

	started  chan *download // all downloads in order; it is closed after the last one
	finished chan struct{}  // has a value if a download has finished since the last receive

	lastManifest int
	prepared     map[string]bool // the IDs of the new staged files whose download has not begun
}

func (f *fetcher) newStarter() *starter {
	return &starter{
		cfg:          &f.cfg,
		store:        f.store,
		stage:        f.stage,
		lastManifest: f.stage.manifests.last(),
		prepared:     map[string]bool{},
		started:      make(chan *download, maxAhead+f.cfg.Parallel),
		finished:     make(chan struct{}, 1),
	}
}

// run starts the downloads in order until ctx ends. Space is checked in the same order, so that an older file gets it
// first. The last download has failed unless all versions were started.
//
// The end of ctx interrupts only the downloads that cannot consume their file. The others continue until reading ends.
func (s *starter) run(ctx, reading context.Context, versions []remote.Version) {
	defer close(s.started)
	defer s.removePrepared()
	slots := make(chan struct{}, s.cfg.Parallel)
	release := func() { <-slots }
	for i, v := range versions {
		d := s.newDownload(v)
		if d.staged.isWhole {
			close(d.done)
			s.started <- d
			continue
		}
		slots <- struct{}{}
		err := s.begin(ctx, d, versions[i:])
		d.err = err
		switch {
		case err != nil:
			release()
			close(d.done)
		case s.cfg.mayBeMailbox():
			go s.read(reading, d, release) // the receiver of s.started waits for it
		default:
			go s.read(ctx, d, release)
		}
		s.started <- d
		if err != nil && fileFailure(err) == nil { // d.err may belong to the download's goroutine by now
			return
		}
	}
}

func (s *starter) newDownload(v remote.Version) *download {
	d := &download{Version: v, staged: stagedFile{id: stagedID(v)}, done: make(chan struct{}), cfg: s.cfg, dir: s.store.Stage}
	if earlier, ok := s.stage.files[d.staged.id]; ok {
		d.staged = earlier.stagedFile
		d.isRetry = true
		if earlier.isWhole {
			d.written = earlier.length
		}
	}
	for _, dead := range s.stage.dead {
		if dead.id == d.staged.id {
			d.lastDead = dead
		}
	}
	return d
}

// begin opens the staged file of a download. rest is its version and the later ones.
func (s *starter) begin(ctx context.Context, d *download, rest []remote.Version) error {
	if err := d.checkSpace(); err != nil || ctx.Err() != nil {
		return cmp.Or(ctx.Err(), err)
	}
	if failure := s.store.checkPath(s.cfg.OpenDir); failure != nil { // the download may consume the server's only copy
		return failure
	}
	if !s.prepared[d.staged.id] && (!d.isRetry || !s.stage.files[d.staged.id].isKnown()) {
		if err := s.prepare(rest[:min(len(rest), manifestFiles)]); err != nil {
			return err
		}
	}
	if err := d.begin(s.store); err != nil {
		return err
	}
	delete(s.prepared, d.staged.id)
	return nil
}

// prepare performs step F0: it gives each version a durable line in a manifest, and a durable staged file.
func (s *starter) prepare(versions []remote.Version) error {
	var unknown []remote.Version
	var missing []stagedFile
	for _, v := range versions {
		id := stagedID(v)
		if s.prepared[id] {
			continue
		}
		if !s.stage.manifests.entries[id].isKnown() {
			unknown = append(unknown, v)
		}
		if _, ok := s.stage.files[id]; !ok {
			missing = append(missing, stagedFile{id: id})
		}
	}
	if len(unknown) > 0 {
		s.lastManifest++
		if err := s.store.writeManifest(s.lastManifest, s.cfg.location, unknown); err != nil {
			return err
		}
	}
	for _, file := range missing {
		f, err := s.store.createStaged(file.name())
		if err != nil {
			return err
		}
		s.prepared[file.id] = true
		if err := f.Close(); err != nil {
			return err
		}
	}
	if err := s.store.Stage.Sync(); err != nil {
		return err
	}
	disk.Crash(disk.PointFetchPrepared)
	return nil
}

// removePrepared removes the staged files of the remote files that were not opened.
func (s *starter) removePrepared() {
	for id := range s.prepared {
		_ = s.store.Stage.Remove(stagedFile{id: id}.name()) // otherwise the next round treats it as interrupted
	}
}

func (s *starter) read(ctx context.Context, d *download, release func()) {
	d.read(ctx, release)
	close(d.done)
	await.Signal(s.finished)
}

// withGrace returns a context that ends stopGrace after ctx, or when cancel is called.
func withGrace(ctx context.Context) (_ context.Context, cancel func()) {
	graceful, end := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		await.Sleep(graceful, stopGrace)
		end()
	})
	return graceful, func() { stop(); end() }
}
