package fetch

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// waitReason says why a file waits on the server, and what the operator can do.
type waitReason struct{ reason, remedy string }

const excludeRemedy = ", or leave it out with --exclude"

// The wait reasons that follow from a name.
var (
	hiddenName = &waitReason{
		"its name begins with a dot, which an outbox does not accept", "ask the partner to rename it, or leave such files out with --exclude '.*'",
	}
	temporaryName = &waitReason{
		"it has a temporary name",
		"if such files are finished, spell out their ending in a --match, as in --match '*' --match '*.TMP', and set final_names on the outbox; " +
			"otherwise ask the partner to finish the file" + excludeRemedy,
	}
	systemName = &waitReason{
		"it has the name of a system or lock file, which an outbox leaves out",
		"spell out the name in a --match, as in --match '*' --match Thumbs.db, and set final_names on the outbox" + excludeRemedy,
	}
	temporaryDir = &waitReason{
		"its directory has a temporary name", "ask the partner to rename the directory, name it in the URL of another `fetch`" + excludeRemedy,
	}
	moveToInOtherCase = &waitReason{
		"this directory is left out, because it differs from --move-to only in case",
		"if it is the same directory, give --move-to as a relative path in the server's spelling; otherwise choose another --move-to" + excludeRemedy,
	}
)

// selector decides which remote names concern the fetcher.
type selector struct {
	cfg    *Config
	moveTo moveTarget
}

func (s selector) selection() intake.Selection {
	return intake.Selection{Subdirectories: s.cfg.Subdirectories, Match: s.cfg.Match, Exclude: s.cfg.Exclude}
}

// enters reports whether a listing includes a directory whose parent it includes. It returns a wait reason if the
// operator may not have meant to leave the directory out.
func (s selector) enters(dir string) (bool, *waitReason) {
	switch {
	case !s.selection().Enters(dir), s.moveTo.is(dir):
		return false, nil
	case s.moveTo.mayBe(dir):
		return false, moveToInOtherCase
	}
	return true, nil
}

// reaches reports whether a listing would show a file.
func (s selector) reaches(name string) bool {
	return !anyParent(name, func(dir string) bool { ok, _ := s.enters(dir); return !ok })
}

// selects reports whether the operator wants a listed file. It returns a wait reason if the file cannot be
// fetched under its name.
func (s selector) selects(name string) (bool, *waitReason) {
	dir, base := path.Split(name)
	ending := spool.IncompleteSuffix(name)
	isFinal := ending != "" && slices.ContainsFunc(s.cfg.Match, func(p spool.Pattern) bool { return p.MatchesWithEnding(name, ending) })
	selection := s.selection()
	switch why := selection.JudgeName(name, isFinal).Reason; {
	case selection.PatternReason(name, isFinal).Text != "":
		return false, nil
	// a name without an extension, such as .profile or .keep, is no data unless a pattern spells out its dot
	case base != "" && selection.Hides(base):
		return strings.Contains(base[1:], ".") || !s.cfg.Match.Selects(dir+base[1:], ""), hiddenName
	case why == intake.AwaitsDirRename:
		return true, temporaryDir
	case why == intake.AwaitsRename:
		return true, temporaryName
	case connector.IsSystemEntry(base, false) && !s.namesSystemEntry(name):
		return true, systemName
	}
	return true, nil
}

// namesSystemEntry reports whether a file matches a pattern that asks for system entries, such as Thumbs.db or ~$*.
func (s selector) namesSystemEntry(name string) bool {
	isSystem := func(glob string) bool { return connector.IsSystemEntry(glob, false) }
	return slices.ContainsFunc(s.cfg.Match, func(p spool.Pattern) bool {
		return p.Matches(name) && slices.ContainsFunc(p.Alternatives(), isSystem)
	})
}

// anyParent reports whether the path of one of a file's directories satisfies a condition.
func anyParent(name string, condition func(dir string) bool) bool {
	for i := range len(name) {
		if name[i] == '/' && condition(name[:i]) {
			return true
		}
	}
	return false
}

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

// sightingsName is the file in the source's directory that holds the sightings; see the package comment.
const sightingsName = "seen"

// sightings record for the next process since when each candidate is unchanged, in Unix seconds by stagedID. Without them, a
// file that keeps failing would make every run from cron wait for a long settle time. Losing them costs only that wait.
type sightings map[string]int64

// loadSightings returns what it can read.
func loadSightings(dir disk.Dir) sightings {
	all := sightings{}
	file, err := dir.Open(sightingsName)
	if err != nil {
		return all
	}
	defer func() { _ = file.Close() }() // opened for reading
	_, _, _ = connector.ReadLines(file, func(text string) error {
		p := fieldParser{rest: text}
		format := p.number()
		at := p.number()
		id := p.word()
		if format == 1 && !p.failed {
			all[id] = at
		}
		return nil
	})
	return all
}

// firstSeen returns since when a version is unchanged that this process lists for the first time. Stored times follow the
// wall clock, which can jump, so the process still watches the version for DefaultSettle.
func (f *fetcher) firstSeen(v remote.Version, now time.Time) time.Time {
	if !f.keepsSightings() {
		return now
	}
	if f.sightings == nil {
		f.sightings = loadSightings(f.store.Stage)
	}
	at, ok := f.sightings[stagedID(v)]
	if !ok {
		return now
	}
	return now.Add(-max(0, min(now.Sub(time.Unix(at, 0)), f.cfg.Settle-DefaultSettle)))
}

func (f *fetcher) keepsSightings() bool { return f.store != nil && f.cfg.Settle > DefaultSettle }

// saveSightings stores the candidates of the last listing, unless the file has the same ones.
func (f *fetcher) saveSightings() {
	if !f.keepsSightings() {
		return
	}
	if f.sightings == nil {
		f.sightings = loadSightings(f.store.Stage)
	}
	current := make(sightings, len(f.listing.fresh))
	for _, c := range f.listing.fresh {
		current[stagedID(c.Version)] = c.seen.Unix() + 1 // rounded up
	}
	if maps.EqualFunc(current, f.sightings, func(int64, int64) bool { return true }) {
		return
	}
	var text []byte
	for id, at := range current {
		text = connector.AppendLine(text, fmt.Sprint("1 ", at, " ", id))
	}
	f.sightings = current
	if disk.ReplaceFile(f.store.Stage, sightingsName, text, 0o640) == nil { // a failing disk is reported when a file needs it
		f.store.grantAccess(sightingsName)
	}
}
