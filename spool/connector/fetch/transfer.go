package fetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// maxAhead is the number of files that may be downloaded while an older file is not yet published, in
// addition to Config.Parallel. It also bounds a batch.
const maxAhead = 128

// transfer downloads the versions in parallel, and publishes them in the given order. It skips a file that fails by
// itself, unless Config.Ordered is set. It stops at a failure that blocks all files, so that no later file overtakes the blocked one.
// The whole files that earlier rounds have left take their places in that order.
func (f *fetcher) transfer(ctx context.Context, versions []remote.Version) error {
	if err := f.sweepStaged(); err != nil {
		return err
	}
	versions = f.stage.withWholeFiles(slices.DeleteFunc(versions, func(v remote.Version) bool { return !f.mayDownload(v) }))
	f.notReady = slices.DeleteFunc(f.notReady, f.stage.hasWhole)
	if f.cfg.Ordered && len(f.notReady) > 0 {
		first := slices.MinFunc(f.notReady, compareVersions)
		versions = slices.DeleteFunc(versions, func(v remote.Version) bool { return compareVersions(first, v) < 0 })
	}
	reading, stopReading := withGrace(ctx)
	defer stopReading()
	ctx, stopStarting := context.WithCancel(ctx)
	defer stopStarting()
	s := f.newStarter()
	tick := time.NewTicker(statusInterval)
	defer tick.Stop()
	await := func(d *download) { f.await(d, s.finished, tick.C) }
	go s.run(ctx, reading, versions) // ends by closing s.started, which is drained below
	err := f.publishInOrder(s.started, await)
	stopStarting()
	for d := range s.started { // their staged files remain for the next round
		await(d)
	}
	return cmp.Or(err, f.tidyStage())
}

// mayDownload reports whether a version is worth an attempt in this round. Otherwise the file counts as failed.
func (f *fetcher) mayDownload(v remote.Version) bool {
	if err := spool.CheckPath(v.Name); err != nil {
		f.fail(v, &remote.Failure{
			Cause:  remote.Rejected,
			Reason: "an outbox does not accept the file: " + err.Error(),
			Remedy: "ask the partner to rename it" + excludeRemedy + " '" + patternFor(v.Name) + "'",
		})
		return false
	}
	return !f.failures.isResting(v)
}

// patternFor returns a pattern that matches a name, and that an operator can type between single quotes.
func patternFor(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("/._- ", r) {
			return r
		}
		return '?'
	}, name)
}

// publishInOrder publishes the downloads as they finish. The files that have finished meanwhile share the syncs of
// one batch. It may leave downloads in the channel, but has waited for all that it took.
func (f *fetcher) publishInOrder(downloads <-chan *download, await func(*download)) error {
	var batch []dueFile
	flush := func() error {
		files := batch
		batch = nil
		return f.publish(files)
	}
	for d := range downloads {
		if len(batch) >= maxAhead || !isClosed(d.done) {
			if err := flush(); err != nil {
				await(d)
				return err
			}
		}
		await(d)
		if d.advanced {
			f.advance()
		}
		switch failure := f.failures.blame(d.Version, d.err, d.advanced); {
		case d.err == nil:
			batch = append(batch, newDueFile(d.Version, d.staged, d.written))
		case d.dead != deadFile{} && (isOutdated(d.err) || errors.Is(d.err, remote.ErrDoubtful)):
		case isOutdated(d.err):
			f.outdated = append(f.outdated, d.Version)
			if f.cfg.Ordered {
				return flush() // a listing may have shown a file that is still being written
			}
		case failure != nil && f.cfg.Ordered:
			f.failures.holdingBack = d.Version
			return cmp.Or[error](flush(), &remote.Failure{
				Cause:  failure.Cause,
				Reason: fmt.Sprintf("%q holds back the later files: %s", d.Name, failure.Reason),
				Remedy: failure.Remedy + excludeRemedy,
			})
		case failure != nil:
			f.fail(d.Version, failure)
		default:
			return cmp.Or(flush(), d.err)
		}
		if len(downloads) == 0 { // the next download may not start for a long time
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return flush()
}

const (
	// statusInterval is the interval at which a long round updates the status.
	statusInterval = time.Minute
	// nameSyncDelay is how long the name of a whole file may wait for step F2 before it gets a sync of its own. A
	// power cut in that time can make the file a dead letter with its whole content.
	nameSyncDelay = 100 * time.Millisecond
)

// await waits for a download, and reports its dead letter. It updates the status at each tick, and makes the names
// of the later downloads durable when they finish.
func (f *fetcher) await(d *download, finished <-chan struct{}, tick <-chan time.Time) {
	var syncDue <-chan time.Time
	for !isClosed(d.done) {
		select {
		case <-d.done:
		case <-finished:
			if syncDue == nil {
				syncDue = time.After(nameSyncDelay)
			}
		case <-syncDue:
			syncDue = nil
			_ = f.store.Stage.Sync() // step F2 repeats it
		case <-tick:
			if d.hasReceived.Load() && !f.failures.holdingBack.Same(d.Version) { // such a download does not end an earlier blocker
				f.updateStatusDuringRound()
			}
		}
	}
	if d.dead != (deadFile{}) {
		f.reportDead(d.dead, manifestEntry{Version: d.Version, source: f.cfg.location}, d.written, d.err)
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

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
