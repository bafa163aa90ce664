package fetch

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/remote"
	"github.com/bucket-relay/bucket-relay/spool/sidecar"
)

// maxFiles bounds the memory for a listing: it may have at most this many new files.
const maxFiles = 1_000_000

// listing is what the fetcher keeps of one listing. The ledger's records hold the rest.
type listing struct {
	number    uint32 // counts the listings of this process, from 1
	began     time.Time
	fresh     map[string]candidate      // the selected files whose version is not recorded
	doneFiles map[string]remote.Version // by the name of the file that they declare complete
	temporary []remote.Version          // files with the name of an unfinished upload
	isPartial bool                      // a subdirectory could not be listed
}

// candidate is a version that is not recorded.
type candidate struct {
	remote.Version
	seen time.Time // when a listing first had this version, by the local monotonic clock
}

func (c candidate) hasName(v remote.Version) bool { return v.Name == c.Name }

// selector decides which remote names concern the fetcher.
type selector struct {
	cfg    *Config
	moveTo string // see Config.moveToInSource
}

// enters reports whether a listing includes a directory whose parent it includes.
func (s selector) enters(dir string) bool {
	name := path.Base(dir)
	return s.cfg.Subdirectories && dir != s.moveTo && !isHidden(name) && !isTemporaryDir(name) && !matchesAny(s.cfg.Exclude, dir)
}

// reaches reports whether a listing would show a file.
func (s selector) reaches(name string) bool {
	for i := range len(name) {
		if name[i] == '/' && !s.enters(name[:i]) {
			return false
		}
	}
	return true
}

// selects reports whether a listed name is wanted.
func (s selector) selects(name string) bool {
	return !isHidden(path.Base(name)) && !matchesAny(s.cfg.Exclude, name) && (len(s.cfg.Match) == 0 || matchesAny(s.cfg.Match, name))
}

func isHidden(name string) bool { return strings.HasPrefix(name, ".") }

// isTemporaryDir reports whether an outbox would leave a directory alone.
func isTemporaryDir(name string) bool {
	return spool.IncompleteSuffix(name) != "" || name == "_temporary" || name == "lost+found"
}

func matchesAny(patterns []spool.Pattern, name string) bool {
	return slices.ContainsFunc(patterns, func(p spool.Pattern) bool { return p.Matches(name) })
}

// list replaces f.listing. After an error, f.listing still knows since when each candidate is unchanged.
func (f *fetcher) list(ctx context.Context) error {
	f.listings++
	l := &listing{number: f.listings, began: time.Now(), fresh: map[string]candidate{}, doneFiles: map[string]remote.Version{}}
	var enter func(string) bool
	if f.cfg.Subdirectories {
		enter = f.selector.enters
	}
	err := f.cfg.Source.List(ctx, enter, func(page []remote.Entry) error {
		now := time.Now()
		for _, e := range page {
			f.addEntry(l, e, now)
		}
		if max(len(l.fresh), len(l.doneFiles), len(l.temporary), len(f.failures.files)) > maxFiles {
			return &remote.Failure{
				Cause: remote.Unsupported, Reason: fmt.Sprintf("%s has more than %d new files", f.cfg.location, maxFiles),
				Remedy: "fetch or skip a part of them with --match, or use one `fetch` for each subdirectory",
			}
		}
		return nil
	})
	if l.isPartial = errors.Is(err, remote.ErrPartial); err != nil && !l.isPartial {
		return err
	}
	f.listing = l
	return nil
}

// addEntry classifies an entry of a listing.
func (f *fetcher) addEntry(l *listing, e remote.Entry, now time.Time) {
	if e.Kind == remote.Unlisted {
		f.fail(e.Version, e.Problem)
		return
	}
	if name, ok := strings.CutSuffix(e.Name, f.cfg.DoneSuffix); ok && f.cfg.DoneSuffix != "" {
		if e.Kind == remote.Regular && f.selector.selects(name) {
			l.doneFiles[name] = e.Version
		}
		return
	}
	r := f.ledger.records[e.Name]
	if r != nil {
		r.nameListed = l.number
	}
	switch {
	case !f.selector.selects(e.Name):
	case e.Kind != remote.Regular:
		f.fail(e.Version, e.Problem)
	case r != nil && r.covers(e.Version):
		r.versionListed = l.number
	case spool.IncompleteSuffix(e.Name) != "":
		l.temporary = append(l.temporary, e.Version)
	default:
		c, ok := f.listing.fresh[e.Name]
		if !ok || !c.Same(e.Version) {
			c.seen = now
		}
		l.fresh[e.Name] = candidate{e.Version, c.seen}
	}
}

const excludeRemedy = ", or leave it out with --exclude"

// forgetMissing forgets the names that the last two complete listings have lacked. One listing is not enough,
// because a listing can miss a file while its directory changes.
func (f *fetcher) forgetMissing() error {
	if f.listing.isPartial {
		return f.ledger.commit()
	}
	for name, r := range f.ledger.records {
		switch isMissing := r.nameListed != f.listing.number; {
		case isMissing && !f.selector.reaches(name):
		case isMissing && r.missed:
			f.ledger.forget(name)
		case isMissing != r.missed:
			r.missed = isMissing
			f.ledger.set(r)
		}
	}
	return f.ledger.commit()
}

// isReady reports whether the partner has finished a file.
func (f *fetcher) isReady(c candidate) bool {
	if f.cfg.DoneSuffix != "" { // an older done file belongs to an earlier version
		done, ok := f.listing.doneFiles[c.Name]
		return ok && !done.ModTime.Before(c.ModTime)
	}
	return f.cfg.Settle == 0 || f.listing.began.Sub(c.seen) >= f.cfg.Settle
}

// whyNotReady explains why survey has not returned a candidate as ready.
func (f *fetcher) whyNotReady(name string) (reason, remedy string) {
	switch c := f.listing.fresh[name]; {
	case f.cfg.Ordered && f.isReady(c) && !slices.ContainsFunc(f.outdated, c.hasName):
		return "an older file is not ready", "run `fetch` with --dry-run to find that file"
	case f.cfg.DoneSuffix != "":
		return "its done file is missing or older than the file", "ask the partner to write the done file last" + excludeRemedy
	}
	return "it keeps changing", "ask the partner to finish the file" + excludeRemedy
}

// candidates returns the versions that are ready and the others, each oldest first.
func (f *fetcher) candidates() (ready, others []remote.Version) {
	for _, c := range f.listing.fresh {
		if f.isReady(c) {
			ready = append(ready, c.Version)
		} else {
			others = append(others, c.Version)
		}
	}
	slices.SortFunc(ready, compareVersions)
	slices.SortFunc(others, compareVersions)
	return ready, others
}

// survey lists the source until the new files have had their time to settle, and returns the candidates. It calls
// listed after each listing.
//
// A round without new files takes one listing, and otherwise usually two. The second may show an old file that the
// first has missed, and a third then lets that file take its place in the order.
func (f *fetcher) survey(ctx context.Context, listed func() error) (ready, others []remote.Version, err error) {
	for n := 1; ; n++ {
		if err := f.list(ctx); err != nil {
			return nil, nil, err
		}
		if err := listed(); err != nil {
			return nil, nil, err
		}
		ready, others = f.candidates()
		wouldOvertake := len(ready) > 0 && len(others) > 0 && compareVersions(others[0], ready[len(ready)-1]) < 0
		if len(others) == 0 || f.cfg.DoneSuffix != "" || n == 3 || n == 2 && !wouldOvertake {
			if wouldOvertake && f.cfg.Ordered {
				i, _ := slices.BinarySearchFunc(ready, others[0], compareVersions)
				ready, others = ready[:i], append(others, ready[i:]...)
			}
			return ready, others, nil
		}
		if sidecar.Sleep(ctx, f.cfg.Settle); ctx.Err() != nil {
			return nil, nil, ctx.Err()
		}
	}
}

// explainOutdated lists the source again if the server has reported listed versions as changed or gone. If the
// listing still has them, no round will ever succeed, so they count as failed.
func (f *fetcher) explainOutdated(ctx context.Context) error {
	if len(f.outdated) == 0 {
		return nil
	}
	if err := f.list(ctx); err != nil {
		return err
	}
	for _, v := range f.outdated {
		c, isFresh := f.listing.fresh[v.Name]
		if r := f.ledger.records[v.Name]; isFresh && c.Same(v) || r != nil && r.Same(v) && r.versionListed == f.listing.number {
			f.fail(v, &remote.Failure{
				Cause: remote.Conflict, Reason: "the server lists the file, but reports it as changed or missing when it is requested",
				Remedy: "ask the partner to upload it under another name" + excludeRemedy,
			})
		} else if isFresh {
			f.notReady = append(f.notReady, c.Version)
		}
	}
	return nil
}
