package fetch

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/remote"
)

// maxAhead is the number of files that may be downloaded while an older file is not yet published, in
// addition to Config.Parallel. It also bounds a batch.
const maxAhead = 128

// transfer downloads the versions in parallel, and publishes them in the given order. It skips a file that fails by
// itself, unless Config.Ordered is set. It stops at a failure that blocks all files, so that no later file overtakes the blocked one.
func (f *fetcher) transfer(ctx context.Context, versions []remote.Version) error {
	resumable, err := f.sweepStaged()
	if err != nil {
		return err
	}
	versions = slices.DeleteFunc(versions, func(v remote.Version) bool { return !f.mayDownload(v) })
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	downloads := make(chan *download, maxAhead+f.cfg.Parallel)
	go f.startDownloads(ctx, versions, resumable, downloads) // ends by closing the channel, which is drained below
	err = f.publishInOrder(downloads)
	cancel()
	for d := range downloads {
		if <-d.done; d.err == nil && !d.isLarge() {
			_ = f.store.Stage.Remove(d.staged.name()) // otherwise the next round removes it
		}
	}
	return err
}

// sweepStaged removes the staged files that no download can resume, and returns the others. No staged file is due.
func (f *fetcher) sweepStaged() (map[string]stagedFile, error) {
	staged, err := f.store.listStaged()
	if err != nil || len(staged) == 0 {
		return nil, err
	}
	resumable := map[string]stagedFile{}
	for _, c := range f.listing.fresh {
		if file := staged[stagedID(c.Version)]; file.synced > 0 {
			resumable[file.id] = file
			delete(staged, file.id)
		}
	}
	for _, file := range staged {
		if err := f.store.Stage.Remove(file.name()); err != nil {
			return nil, err
		}
	}
	return resumable, nil
}

// mayDownload reports whether a version is worth an attempt in this round. Otherwise the file counts as failed.
func (f *fetcher) mayDownload(v remote.Version) bool {
	if err := spool.CheckPath(v.Name); err != nil {
		f.fail(v, &remote.Failure{
			Cause: remote.Rejected, Reason: "an outbox does not accept the file: " + err.Error(),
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

// startDownloads starts the downloads in order, and sends each one to the channel. Space is checked in the same order,
// so that an older file gets it first. The last download has failed unless all versions were started.
func (f *fetcher) startDownloads(ctx context.Context, versions []remote.Version, resumable map[string]stagedFile, started chan<- *download) {
	defer close(started)
	slots := make(chan struct{}, f.cfg.Parallel)
	release := func() { <-slots }
	for _, v := range versions {
		slots <- struct{}{}
		id := stagedID(v)
		earlier, resumes := resumable[id]
		d := &download{Version: v, staged: stagedFile{id, earlier.synced}, done: make(chan struct{}), cfg: &f.cfg, dir: f.store.Stage}
		err := ctx.Err()
		if err == nil {
			err = d.begin(f.store, resumes)
		}
		if d.err = err; err == nil {
			go d.read(ctx, release) // the receiver of the channel waits for it
		} else {
			release()
			close(d.done)
		}
		if started <- d; err != nil && fileFailure(err) == nil {
			return
		}
	}
}

// publishInOrder publishes the downloads as they finish. The files that have finished meanwhile share the syncs of
// one batch. It may leave downloads in the channel, but has waited for all that it took.
func (f *fetcher) publishInOrder(downloads <-chan *download) error {
	var batch []dueFile
	tick := time.NewTicker(statusInterval)
	defer tick.Stop()
	flush := func() error {
		files := batch
		batch = nil
		return f.publish(files)
	}
	for d := range downloads {
		if len(batch) >= maxAhead || !isClosed(d.done) {
			if err := flush(); err != nil {
				<-d.done
				return err
			}
		}
		f.await(d, tick.C)
		f.advanced = f.advanced || d.advanced
		switch failure := f.failures.blame(d.Version, d.err, d.advanced); {
		case d.err == nil:
			batch = append(batch, dueFile{record: &record{Version: d.Version, state: published, as: d.Name}, staged: d.staged})
		case isOutdated(d.err):
			if f.outdated = append(f.outdated, d.Version); f.cfg.Ordered {
				return flush() // a listing may have shown a file that is still being written
			}
		case failure != nil && f.cfg.Ordered:
			return cmp.Or[error](flush(), &remote.Failure{
				Cause: failure.Cause, Reason: fmt.Sprintf("%q holds back the later files: %s", d.Name, failure.Reason), Remedy: failure.Remedy + excludeRemedy,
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

// statusInterval is the interval at which a long round updates the status.
const statusInterval = time.Minute

// await waits for a download, and updates the status at each tick.
func (f *fetcher) await(d *download, tick <-chan time.Time) {
	for {
		select {
		case <-d.done:
			return
		case <-tick:
			f.updateStatusDuringRound()
		}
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
