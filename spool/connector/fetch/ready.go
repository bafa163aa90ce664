package fetch

import (
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// readyAt returns the time from which a listing proves that the partner has finished a file. If time alone
// cannot prove that, it returns a wait reason.
func (f *fetcher) readyAt(c candidate) (time.Time, *waitReason) {
	switch done, ok := f.listing.doneFiles[c.Name]; {
	case f.cfg.DoneSuffix == "":
	case !ok:
		return time.Time{}, missingDoneFile
	case !done.ModTime.Before(c.ModTime):
		return time.Time{}, nil
	case !f.cfg.AcceptOlderDoneFile: // it may belong to an earlier version
		return time.Time{}, olderDoneFile
	}
	if f.cfg.Settle == 0 {
		return time.Time{}, nil
	}
	return c.seen.Add(f.cfg.Settle), nil
}

// The wait reasons of candidates.
var (
	missingDoneFile = &waitReason{
		"its done file is missing", "check --done-file, ask the partner to write the done file" + excludeRemedy,
	}
	olderDoneFile = &waitReason{
		"its done file is older than the file, so it may belong to an earlier version",
		"if the partner's done files keep an old time, add --accept-older-done-file; otherwise ask the partner to write the done file again" + excludeRemedy,
	}
	stillChanging = &waitReason{"it is new or keeps changing", "ask the partner to finish the file" + excludeRemedy}
	heldBack      = &waitReason{"an older file is not ready", "run `fetch` with --dry-run to find that file"}
)

// isReady reports whether the partner has finished a file.
func (f *fetcher) isReady(c candidate) bool {
	at, why := f.readyAt(c)
	return why == nil && !f.listing.began.Before(at)
}

// settledAt returns when a listing can prove the last of the given candidates ready, or zero if waiting helps none.
func (f *fetcher) settledAt(versions []remote.Version) (last time.Time) {
	for _, v := range versions {
		if at, _ := f.readyAt(f.listing.fresh[v.Name]); at.After(last) {
			last = at
		}
	}
	return last
}

// whyNotReady explains why a file of f.notReady has not been fetched.
func (f *fetcher) whyNotReady(name string) (reason, remedy string) {
	why := stillChanging
	if left, ok := f.listing.left[name]; ok {
		why = left.why
	} else if c, ok := f.listing.fresh[name]; ok {
		if _, waitsFor := f.readyAt(c); waitsFor != nil {
			why = waitsFor
		} else if f.cfg.Ordered && f.isReady(c) && !slices.ContainsFunc(f.outdated, c.hasName) {
			why = heldBack
		}
	}
	return why.reason, why.remedy
}

// reportNotReady counts the files of f.notReady, and reports each file that is new or has a new reason.
func (f *fetcher) reportNotReady() {
	known := f.reportedReasons
	f.reportedReasons = make(map[string]string, len(f.notReady))
	for _, v := range f.notReady {
		result := resultOf(v, NotReady)
		result.Why, result.Remedy = f.whyNotReady(v.Name)
		f.reportedReasons[v.Name] = result.Why
		if known[v.Name] != result.Why {
			f.cfg.Report(result)
		}
	}
	f.summary.NotReady = len(f.notReady)
}
