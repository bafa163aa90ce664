package fetch

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// An upload that stalls for longer than the settle time looks finished, and its first part is fetched. This file keeps
// such an upload on the server, and reports the part when the upload continues.

// PartialNotice is how long the node reports a partial delivery.
const PartialNotice = 24 * time.Hour

// mayBeUnfinished reports whether the partner may still be writing a fetched version. A version with an ETag is an
// S3 object or a queued message of a mailbox, which appear only when they are complete.
func (f *fetcher) mayBeUnfinished(r *record) bool {
	done, hasDoneFile := f.listing.doneFiles[r.Name]
	if hasDoneFile && !done.ModTime.Before(r.ModTime) {
		return false
	}
	return f.cfg.mayBeMailbox() && r.ETag == ""
}

// isRecent reports whether a fetched version must stay on the server because of Config.RemoveAfter. The time counts from
// a listing after the download to the start of the last listing, so the server's clock has no effect.
func (f *fetcher) isRecent(r *record) bool {
	if f.cfg.RemoveAfter == 0 || !f.mayBeUnfinished(r) {
		return false
	}
	return r.confirmedAt == 0 || f.listing.began.Sub(time.Unix(r.confirmedAt, 0)) < f.cfg.RemoveAfter
}

// countRecent sets Summary.Recent.
func (f *fetcher) countRecent() {
	f.summary.Recent = 0
	if !f.cfg.removes() {
		return
	}
	for _, r := range f.ledger.records {
		if f.isListedAsFetched(r) && f.isRecent(r) {
			f.summary.Recent++
		}
	}
}

// reportIfGrown reports the earlier version of a file that is about to be published, if that was probably a part of it.
// Without a removal, a growing file is ordinary.
func (f *fetcher) reportIfGrown(v remote.Version) {
	earlier := f.ledger.records[v.Name]
	if !f.cfg.removes() || f.cfg.DoneSuffix != "" || earlier == nil {
		return
	}
	if earlier.state != published || !f.mayBeUnfinished(earlier) || v.Size <= earlier.Size {
		return
	}
	result := resultOf(earlier.Version, Partial)
	result.PublishedAs = earlier.as
	result.Why = fmt.Sprintf("it has grown from %d to %d bytes after its download, so the earlier delivery was probably incomplete", earlier.Size, v.Size)
	result.Remedy = "discard that delivery, which the whole file follows; ask the partner to upload under a temporary name, or use --done-file"
	f.cfg.Report(result)

	count := 1
	if time.Since(f.status.Partial.Since) < PartialNotice {
		count += f.status.Partial.Count
	}
	f.status.Partial = Files{Count: count, Example: v.Name, Problem: Problem{Reason: result.Why, Remedy: result.Remedy, Since: time.Now()}}
	f.writeStatus()
}

// addSetAside handles a listed file that an interrupted removal has left under another name. Its record is kept, so that the
// file is not fetched again when it has its name back.
func (f *fetcher) addSetAside(l *listing, e remote.Entry) {
	if isSelected, _ := f.selector.selects(strings.TrimSuffix(e.Former, f.cfg.DoneSuffix)); !isSelected {
		return
	}
	if r := f.ledger.records[e.Former]; r != nil {
		r.nameListed = l.number
	}
	if f.cfg.removes() {
		l.setAside = append(l.setAside, e)
	} else {
		f.fail(e.Version, e.Problem)
	}
}

// restoreSetAside gives such files their names back. The next round removes them, or fetches them if they have changed.
func (f *fetcher) restoreSetAside(ctx context.Context) error {
	entries := f.listing.setAside
	f.listing.setAside = nil
	for _, e := range entries {
		err := f.cfg.Source.Restore(ctx, e)
		if failure := fileFailure(err); failure != nil {
			f.fail(e.Version, failure)
		} else if err != nil && !isOutdated(err) {
			return err
		}
	}
	return nil
}
