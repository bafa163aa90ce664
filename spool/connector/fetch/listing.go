package fetch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// maxFiles bounds the memory for a listing: it may have at most this many new files.
const maxFiles = 1_000_000

// listing is what the fetcher keeps of one listing. The ledger's records hold the rest.
type listing struct {
	number     uint32 // counts the listings of this process, from 1
	began      time.Time
	fresh      map[string]candidate      // the selected files whose version is not recorded
	doneFiles  map[string]remote.Version // by the name of the file that they declare complete
	left       map[string]leftFile       // the other selected files whose version is not recorded
	setAside   []remote.Entry            // the selected files that an interrupted removal has left
	unselected string                    // an example of a file that --match or --exclude leaves out
	isPartial  bool                      // a subdirectory could not be listed
	isStrict   bool                      // see record.covers
}

// leftVersions returns the left files, oldest first.
func (l *listing) leftVersions() (versions []remote.Version) {
	for _, file := range l.left {
		versions = append(versions, file.Version)
	}
	slices.SortFunc(versions, compareVersions)
	return versions
}

// candidate is a version that is not recorded.
type candidate struct {
	remote.Version
	seen time.Time // when a listing first had this version, by the local monotonic clock
}

func (c candidate) hasName(v remote.Version) bool { return v.Name == c.Name }

// leftFile is a selected file, or a directory, that stays on the server because of its name.
type leftFile struct {
	remote.Version // the name of a directory ends in a slash
	why            *waitReason
}

// list replaces f.listing. After an error, f.listing still knows since when each candidate is unchanged.
func (f *fetcher) list(ctx context.Context) error {
	f.listings++
	l := &listing{
		number:    f.listings,
		began:     time.Now(),
		fresh:     map[string]candidate{},
		doneFiles: map[string]remote.Version{},
		left:      map[string]leftFile{},
		isStrict:  f.cfg.removes() || f.cfg.mayBeMailbox(),
	}
	var enter func(string) bool
	if f.cfg.Subdirectories {
		enter = func(dir string) bool {
			ok, why := f.selector.enters(dir)
			if why != nil {
				l.left[dir+"/"] = leftFile{remote.Version{Name: dir + "/"}, why}
			}
			return ok
		}
	}
	err := f.cfg.Source.List(ctx, enter, func(page []remote.Entry) error {
		now := time.Now()
		for _, e := range page {
			f.stage.observe(e, l.number)
			f.addEntry(l, e, now)
		}
		if max(len(l.fresh), len(l.doneFiles), len(l.left), len(f.failures.files)) > maxFiles {
			return &remote.Failure{
				Cause:  remote.Unsupported,
				Reason: fmt.Sprintf("%s has more than %d new files", f.cfg.location, maxFiles),
				Remedy: "fetch or skip a part of them with --match, or use one `fetch` for each subdirectory",
			}
		}
		return nil
	})
	l.isPartial = errors.Is(err, remote.ErrPartial)
	if err != nil && !l.isPartial {
		return err
	}
	f.absorbShifts(l)
	f.listing = l
	f.warnOfNoFiles()
	return nil
}

// addEntry classifies an entry of a listing.
func (f *fetcher) addEntry(l *listing, e remote.Entry, now time.Time) {
	if e.Kind == remote.Unlisted {
		f.fail(e.Version, e.Problem)
		return
	}
	if e.Kind == remote.SetAside {
		f.addSetAside(l, e)
		return
	}
	if name, ok := strings.CutSuffix(e.Name, f.cfg.DoneSuffix); ok && f.cfg.DoneSuffix != "" {
		if isSelected, _ := f.selector.selects(name); isSelected && e.Kind == remote.Regular {
			l.doneFiles[name] = e.Version
		}
		return
	}
	r := f.ledger.records[e.Name]
	if r != nil {
		r.nameListed = l.number
	}
	switch isSelected, why := f.selector.selects(e.Name); {
	case !isSelected:
		if why == nil {
			l.unselected = e.Name
		}
	case e.Kind != remote.Regular:
		if why == nil {
			f.fail(e.Version, e.Problem)
		}
	case r != nil && r.covers(e.Version, l.isStrict):
		if why == nil { // a file with a wait reason may be unfinished, so it must not be removed
			r.versionListed = l.number
		}
	case why != nil:
		l.left[e.Name] = leftFile{e.Version, why}
	default:
		c, ok := f.listing.fresh[e.Name]
		if !ok || !c.Same(e.Version) {
			c.seen = f.firstSeen(e.Version, now)
		}
		l.fresh[e.Name] = candidate{e.Version, c.seen}
	}
}

// warnOfNoFiles points out the usual mistakes if the fetcher has never found a file.
func (f *fetcher) warnOfNoFiles() {
	switch l := f.listing; {
	case len(f.ledger.records)+len(l.fresh)+len(l.left)+len(f.failures.files) > 0:
	case l.unselected != "" && len(f.cfg.Match) > 0:
		f.warnOnce("no files", fmt.Errorf("--match selects none of the files on the server, such as %q; a pattern must match the whole name, in the same case", l.unselected))
	case l.unselected == "" && f.cfg.isS3() && !f.ledger.exists: // a store does not reject a prefix that it lacks
		f.warnOnce("no files", fmt.Errorf("%s has no files; if it should, check that the URL names a directory, and whether you need --subdirectories", f.cfg.location))
	}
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

// survey lists the source until the new files have had their time to settle. It returns the candidates that are
// ready, and all other selected files that are not recorded. It calls listed after each listing.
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
		f.saveSightings()
		ready, others = f.candidates()
		wouldOvertake := len(ready) > 0 && len(others) > 0 && compareVersions(others[0], ready[len(ready)-1]) < 0
		settled := f.settledAt(others)
		isLastListing := n == 3 || (n == 2 && !wouldOvertake)
		if settled.IsZero() || isLastListing {
			if wouldOvertake && f.cfg.Ordered {
				i, _ := slices.BinarySearchFunc(ready, others[0], compareVersions)
				others = append(others, ready[i:]...)
				ready = ready[:i]
			}
			return ready, append(others, f.listing.leftVersions()...), nil
		}
		f.cfg.task.WaitUntil(settled)
		await.Sleep(ctx, time.Until(settled))
		if ctx.Err() != nil {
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
		r := f.ledger.records[v.Name]
		isListedAsNew := isFresh && c.Same(v)
		isListedAsRecorded := r != nil && r.covers(v, true) && r.versionListed == f.listing.number
		if isListedAsNew || isListedAsRecorded {
			f.fail(v, &remote.Failure{
				Cause:  remote.Conflict,
				Reason: "the server lists the file, but reports it as changed or missing when it is requested",
				Remedy: "ask the partner to upload it under another name" + excludeRemedy,
			})
		} else if isFresh {
			f.notReady = append(f.notReady, c.Version)
		}
	}
	return nil
}
