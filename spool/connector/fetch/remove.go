package fetch

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// removable returns the records whose remote file may be removed, oldest first. The last listing has shown exactly
// their version, it is not recent, and their local file has left the outbox. kept counts the files that are still in the outbox.
func (f *fetcher) removable(root *disk.Tree) (records []*record, kept int, err error) {
	var names []string
	for _, r := range f.ledger.records {
		if f.isListedAsFetched(r) && !f.isRecent(r) {
			records = append(records, r)
			names = append(names, r.as)
		}
	}
	if len(records) == 0 {
		return nil, 0, nil
	}
	undelivered, err := outbox.Undelivered(root, names)
	if err != nil {
		return nil, len(names), &remote.Failure{
			Reason: "no file is removed from the server, because it is unknown which files have left the outbox: " + err.Error(),
			Remedy: "run `fetch` as the node's user, or give its user access with " + message.Grant(userdb.OwnName(), f.cfg.Out).String(),
		}
	}
	records = slices.DeleteFunc(records, func(r *record) bool { return undelivered[r.as] })
	slices.SortFunc(records, func(a, b *record) int { return compareVersions(a.Version, b.Version) })
	return records, len(names) - len(records), nil
}

// isListedAsFetched reports whether the last listing has shown exactly the version that was published.
func (f *fetcher) isListedAsFetched(r *record) bool {
	return r.state == published && r.shift == 0 && r.versionListed == f.listing.number
}

// removeDelivered deletes or moves the remote files whose local file has left the outbox. No staged file is due.
func (f *fetcher) removeDelivered(ctx context.Context) error {
	if !f.cfg.removes() {
		return nil
	}
	if err := f.restoreSetAside(ctx); err != nil {
		return err
	}
	f.reportUnremovable()
	records, kept, err := f.removable(f.store.Root)
	f.summary.Kept = kept
	if err != nil {
		return err
	}
	for batch := range slices.Chunk(records, maxAhead) {
		var blocked error
		for i, err := range f.removeAll(ctx, batch) {
			blocked = cmp.Or(blocked, f.recordRemoval(batch[i], err))
		}
		disk.Crash(disk.PointFetchRemoved)
		if err := cmp.Or(f.ledger.commit(), blocked); err != nil {
			return err
		}
	}
	return nil
}

// reportUnremovable reports the listed files that may or may not be the fetched version. Fetching such a file could
// duplicate it, and removing it could lose other content.
func (f *fetcher) reportUnremovable() {
	for _, r := range f.ledger.records {
		reason := "it was fetched and removed, but the server lists it again with the same size and time"
		switch {
		case r.versionListed != f.listing.number:
			continue
		case r.state == published && r.shift != 0:
			reason = "it was fetched, but stays on the server, because its time has since shifted by whole hours"
		case r.state != removed:
			continue
		}
		f.fail(r.Version, &remote.Failure{
			Cause:  remote.Conflict,
			Reason: reason,
			Remedy: "to fetch it again, ask the partner to give it a new time or name; otherwise remove it from the server",
		})
	}
}

// removal is the result of removing a file, and then its done file.
type removal struct{ file, doneFile error }

// removeAll removes files in parallel. After a failure that blocks all files, it starts no further removal.
func (f *fetcher) removeAll(ctx context.Context, records []*record) []removal {
	results := make([]removal, len(records))
	var blocked atomic.Pointer[error]
	var wg sync.WaitGroup
	slots := make(chan struct{}, f.cfg.Parallel)
	for i, r := range records {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			if err := blocked.Load(); err != nil {
				results[i].file = *err
				return
			}
			err := f.remove(ctx, r.Version)
			results[i].file = err
			if err != nil && !isOutdated(err) && fileFailure(err) == nil {
				blocked.Store(&err)
			}
			// The done file goes second. If the file has changed, it may belong to the new version.
			if done, ok := f.listing.doneFiles[r.Name]; ok && err == nil {
				results[i].doneFile = f.remove(ctx, done)
			}
		})
	}
	wg.Wait()
	return results
}

func (f *fetcher) remove(ctx context.Context, v remote.Version) error {
	if f.cfg.Delete {
		return f.cfg.Source.Remove(ctx, v)
	}
	return f.cfg.Source.Move(ctx, v, f.cfg.MoveTo)
}

// recordRemoval records the result of a removal. It returns the error if it blocks all files.
func (f *fetcher) recordRemoval(r *record, result removal) error {
	r.versionListed = 0 // one attempt for each listing
	if failure := fileFailure(result.file); failure != nil {
		f.fail(r.Version, &remote.Failure{Cause: failure.Cause, Reason: "it was fetched, but stays on the server: " + failure.Reason, Remedy: failure.Remedy})
		return nil
	}
	if isOutdated(result.file) {
		f.outdated = append(f.outdated, r.Version)
		return nil
	}
	if result.file != nil {
		return result.file
	}
	r.state = removed
	f.ledger.set(r)
	f.summary.Removed++
	if f.cfg.Delete {
		f.cfg.Report(resultOf(r.Version, Deleted))
	} else {
		f.cfg.Report(resultOf(r.Version, Moved))
	}
	if result.doneFile != nil && !isOutdated(result.doneFile) {
		f.cfg.OnError(fmt.Errorf("the done file %q stays on the server: %w", r.Name+f.cfg.DoneSuffix, result.doneFile))
	}
	return nil
}

const (
	// maxLinger is how long Once keeps removing files while they leave the outbox. A later run removes the others.
	maxLinger = 10 * time.Second
	// lingerStep is the interval of its checks. It stops when no file has left in two of them, because a node needs
	// a second for a file in a new subdirectory.
	lingerStep = time.Second
)

// linger gives the node a moment to deliver the files that Once has just published.
func (f *fetcher) linger(ctx context.Context) error {
	for began, idle := time.Now(), 0; f.summary.Kept > 0 && idle < 2 && time.Since(began) < maxLinger; idle++ {
		before := f.summary.Kept
		await.Sleep(ctx, lingerStep)
		if ctx.Err() != nil {
			return nil
		}
		if err := f.removeDelivered(ctx); err != nil {
			return err
		}
		if f.summary.Kept < before {
			idle = -1
		}
	}
	return nil
}
