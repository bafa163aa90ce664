package copydir

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// MaxDifferences is the number of differences that a [Verified] lists.
const MaxDifferences = 20

// The results that the sender adds to the results of an inbox.
const (
	MatchChanging   spool.Match = "changing"   // the original has changed during the comparison
	MatchUnreadable spool.Match = "unreadable" // the original cannot be read
)

// Verified is the result of a [Verification] for one target.
type Verified struct {
	Target    string
	Files     int // that the rules send to the target
	Identical int
	Resent    int
	// Different counts the other files by result, and Differences has the first of them by name.
	Different   map[spool.Match]int
	Differences []Difference
	// Replaces reports whether a delivery would replace a file that differs.
	Replaces bool
	// Err is why the target has not responded. Some files then have no result.
	Err error
}

// Difference is a file that a target does not have as it is in the directory.
type Difference struct {
	Name  string
	Match spool.Match
}

// AskFunc sends a verification to the inbox of a target. No match is pending. Calls may be concurrent.
type AskFunc func(ctx context.Context, target string, q spool.Takeover) (spool.Matches, error)

// Verification compares the directory with its targets, by the content that both have now. It runs beside the copier,
// and uses the records only to recognize the files that are skipped or on their way.
//
// The caller runs Compare. If that has postponed files, the caller runs Repair, waits for the deliveries, and runs
// Finish. Progress and Results are safe for concurrent use.
type Verification struct {
	copier  *Copier
	ask     AskFunc
	repairs bool

	files, bytes atomic.Int64 // read so far

	mu       sync.Mutex // guards the remaining fields
	byTarget map[string]*Verified
	// postponed has the files whose result Finish decides. An entry is smaller than a record. Only Compare adds entries.
	postponed map[sum]postponedFile
}

// postponedFile has the targets that may get a file before it is compared again.
type postponedFile struct {
	targets    targetSet
	resend     targetSet // a subset of targets
	isForAll   bool      // resend has all targets of the file
	isComplete bool      // the targets outside resend have the file
}

// NewVerification starts nothing. If repairs is set, Compare selects files for Repair.
func (c *Copier) NewVerification(ask AskFunc, repairs bool) *Verification {
	return &Verification{copier: c, ask: ask, repairs: repairs, byTarget: map[string]*Verified{}, postponed: map[sum]postponedFile{}}
}

// Compare compares every file that is not left out. An error concerns the directory, and not a target.
func (v *Verification) Compare(ctx context.Context) (hasPostponed bool, _ error) {
	err := v.compareAll(ctx, func(*comparedFile) bool { return true }, v.recordOrPostpone)
	return len(v.postponed) > 0, err
}

// Repair adds the files that Compare has selected to the backlog, only for the targets that lack them.
func (v *Verification) Repair(ctx context.Context) error {
	hasFailure := slices.ContainsFunc(v.Results(), func(r Verified) bool { return r.Err != nil })
	needed := map[string]bool{}
	for key, p := range v.postponed {
		if hasFailure { // a target that has failed gets nothing, because the wait would last until it is back
			p.isForAll = false
			p.isComplete = false
			v.postponed[key] = p
		}
		for _, to := range p.destinations() {
			needed[to] = true
		}
	}
	for _, to := range slices.Sorted(maps.Keys(needed)) {
		if v.hasFailed(to) {
			continue
		}
		req := Resend{To: to, Wins: true, Selects: func(f outbox.Archived) bool { return v.selectForRepair(f.Name, to) }}
		req.completes = func(name string) bool { return v.postponed[sumOf(name)].isCompletedBy(to) }
		if err := v.copier.Resend(ctx, req); err != nil {
			return err
		}
	}
	return nil
}

// destinations returns the values of Resend.To. One resend to all targets reads the file only once.
func (p postponedFile) destinations() []string {
	if p.isForAll {
		return []string{""}
	}
	return p.resend.list()
}

// isCompletedBy reports whether every target has the file or is due to get it, after the resend to one destination.
func (p postponedFile) isCompletedBy(to string) bool {
	return p.isComplete && to == slices.Max(p.destinations())
}

func (v *Verification) selectForRepair(name, to string) bool {
	p := v.postponed[sumOf(name)]
	if !slices.Contains(p.destinations(), to) {
		return false
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, target := range p.resend.list() {
		if to == "" || to == target {
			v.resultLocked(target).Resent++
		}
	}
	return true
}

// Finish compares the postponed files again, unless they have left the directory.
func (v *Verification) Finish(ctx context.Context) error {
	isPostponed := func(f *comparedFile) bool {
		f.targets = v.postponed[sumOf(f.Name)].targets.list()
		return len(f.targets) > 0
	}
	return v.compareAll(ctx, isPostponed, func(f *comparedFile) {
		v.mu.Lock()
		defer v.mu.Unlock()
		for _, target := range f.targets {
			v.resultLocked(target).add(f.Name, f.matchAt(target))
		}
	})
}

// Progress returns how much has been compared so far.
func (v *Verification) Progress() Amount {
	return Amount{Files: int(v.files.Load()), Bytes: v.bytes.Load()}
}

// Results returns the result for each target, sorted. The caller must not use it while a comparison runs.
func (v *Verification) Results() []Verified {
	v.mu.Lock()
	defer v.mu.Unlock()
	var all []Verified
	for _, target := range slices.Sorted(maps.Keys(v.byTarget)) {
		all = append(all, *v.byTarget[target])
	}
	return all
}

// recordOrPostpone counts the results of a file, except for the results that a delivery may change.
func (v *Verification) recordOrPostpone(f *comparedFile) {
	v.mu.Lock()
	defer v.mu.Unlock()
	var later, resend []string
	var identical int
	for _, target := range f.targets {
		result, match := v.resultLocked(target), f.matchAt(target)
		if match == spool.MatchSame {
			identical++
		}
		// An inbox that keeps its files would publish another NAME~2 at each repair.
		isRepairable := match == spool.MatchNone || (match == spool.MatchDiffers && result.Replaces)
		switch {
		case match == spool.MatchSame, match == unanswered:
			result.add(f.Name, match)
		case f.isOnItsWay, match == MatchChanging:
			later = append(later, target)
		case isRepairable && v.repairs:
			later = append(later, target)
			resend = append(resend, target)
		default:
			result.add(f.Name, match)
		}
	}
	if len(later) > 0 {
		v.postponed[sumOf(f.Name)] = postponedFile{
			targets:    targetSet{}.with(later),
			resend:     targetSet{}.with(resend),
			isForAll:   len(resend) == len(f.targets),
			isComplete: len(resend)+identical == len(f.targets),
		}
	}
}

// endLosses ends the conflicts of a file at the targets that have it.
func (v *Verification) endLosses(f *comparedFile) {
	for _, target := range f.targets {
		if f.matchAt(target) == spool.MatchSame {
			v.copier.cfg.Outbox.Conflicts().Confirm(f.Name, target, f.SHA256)
		}
	}
}

// askTarget returns a match for each file of a query, or nil if the target has failed now or earlier.
func (v *Verification) askTarget(ctx context.Context, target string, q spool.Takeover) []spool.Match {
	if v.hasFailed(target) {
		return nil
	}
	matches, err := v.ask(ctx, target, q)
	v.mu.Lock()
	defer v.mu.Unlock()
	result := v.resultLocked(target)
	if err != nil {
		result.Err = cmp.Or(result.Err, err)
		return nil
	}
	result.Replaces = matches.Replaces
	return matches.Files
}

func (v *Verification) hasFailed(target string) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	result := v.byTarget[target]
	return result != nil && result.Err != nil
}

func (v *Verification) resultLocked(target string) *Verified {
	if v.byTarget[target] == nil {
		v.byTarget[target] = &Verified{Target: target, Different: map[spool.Match]int{}}
	}
	return v.byTarget[target]
}

// add counts the final result of a file.
func (r *Verified) add(name string, match spool.Match) {
	if match == spool.MatchRefused && spool.IsDirectory(name) { // only an inbox that accepts a tree gets empty directories
		return
	}
	r.Files++
	if match == spool.MatchSame {
		r.Identical++
	}
	if match == spool.MatchSame || match == unanswered {
		return
	}
	r.Different[match]++
	at, _ := slices.BinarySearchFunc(r.Differences, name, func(d Difference, name string) int { return cmp.Compare(d.Name, name) })
	r.Differences = slices.Insert(r.Differences, at, Difference{name, match})
	r.Differences = r.Differences[:min(len(r.Differences), MaxDifferences)]
}
