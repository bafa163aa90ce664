package copydir

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// MaxDifferences is the number of differences that a [Verified] lists.
const MaxDifferences = 20

// The results that the sender adds to the results of an inbox.
const (
	MatchChanging   spool.Match = "changing"   // the original has a version that is newer than the verification
	MatchUnreadable spool.Match = "unreadable" // the original cannot be read
	MatchDamaged    spool.Match = "damaged"    // see Damaged
)

// Verified is the result of a [Verification] for one target.
type Verified struct {
	Target    string
	Files     int // that the rules send to the target
	Identical int
	Pending   int // the files that a later round compares
	// Resent counts the files that a repair has sent, and Repairs has the first of them by name, as they were found.
	Resent  int
	Repairs []Difference
	// Different counts the other files by result, and Differences has the first of them by name.
	Different   map[spool.Match]int
	Differences []Difference
	// Replaces reports whether a delivery would replace a file that differs.
	Replaces bool
	// BySender reports that no other sender can have a file at the same path.
	BySender bool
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
// and uses the records only to recognize the files that are skipped, damaged or on their way.
//
// It works in rounds. Compare postpones each file whose result a delivery may change, and the next round covers only these
// files. Between two rounds, the caller runs Repair and waits for deliveries. Finish is the last round. Only Progress and
// Close are safe for concurrent use.
type Verification struct {
	copier  *Copier
	ask     AskFunc
	repairs bool
	began   uint64 // the versions from this seq on were found after NewVerification
	unwatch func() // see modeChanges.watch

	files, bytes atomic.Int64 // read so far

	targets      map[string][]string // as in the routes of the first round
	takesModes   map[string]bool     // as in the transit of the last round
	firstHead    uint64              // the first round knew the versions below this seq
	isPartial    bool                // a round could not see all entries
	repairing    map[string]bool     // the targets of the last Repair
	repairedHead uint64              // the last round has selected only versions below this seq for a repair

	mu       sync.Mutex // guards the remaining fields during a round
	byTarget map[string]*Verified
	// unnoticed has the resent files that a program has changed under an unreliable stamp. A repair sends their next versions.
	unnoticed   map[ledger.Sum]bool
	compared    map[uint64]bool              // the versions from firstHead on that a round has covered
	undiscarded map[ledger.Sum]uint64        // the discarded versions that all their targets have
	postponed   map[ledger.Sum]postponedFile // nil before the first round; an entry is smaller than a record
}

// postponedFile has the targets that may get a file before it is compared again.
type postponedFile struct {
	targets    ledger.TargetSet
	resend     ledger.TargetSet // the targets for the next Repair
	differing  ledger.TargetSet // the targets in resend that have other content
	resent     ledger.TargetSet // the targets in resend of any round; no target gets a file twice
	isForAll   bool             // resend has all targets of the file
	isComplete bool             // the targets outside resend have the file
}

// NewVerification starts nothing. If repairs is set, Compare selects files for Repair. The caller must close the result.
func (c *Copier) NewVerification(ask AskFunc, repairs bool) *Verification {
	return &Verification{
		copier:      c,
		ask:         ask,
		repairs:     repairs,
		unwatch:     c.modes.watch(),
		began:       c.currentView().head,
		byTarget:    map[string]*Verified{},
		unnoticed:   map[ledger.Sum]bool{},
		undiscarded: map[ledger.Sum]uint64{},
	}
}

// Close releases the memory that the copier keeps for the verification. Later results are not valid.
func (v *Verification) Close() { v.unwatch() }

// Compare compares the files that have no result yet, except for the files that are left out or have left the directory.
// An error concerns the directory, and not a target. The verification can continue only after an [OmissionError].
func (v *Verification) Compare(ctx context.Context) (hasPostponed bool, _ error) {
	err := v.compareAll(ctx, false)
	return len(v.postponed) > 0, err
}

// Finish is like Compare, but gives each file its result. A new version that has not arrived counts as changing, so the
// caller must know from a checkpoint whether the versions from before NewVerification were delivered.
func (v *Verification) Finish(ctx context.Context) error {
	return cmp.Or(v.compareAll(ctx, true), v.endDiscards(ctx))
}

// noteUndiscarded notes a discarded file that no target lacks. That happens if its inbox has left the network.
func (v *Verification) noteUndiscarded(f *comparedFile) {
	isLacking := func(target string) bool { return f.matchAt(target) != spool.MatchSame }
	isProven := f.hasAllTargets && len(f.targets) > 0 && f.hasRecordedContent() && !slices.ContainsFunc(f.targets, isLacking)
	if f.record.IsDiscarded() && isProven {
		v.mu.Lock()
		defer v.mu.Unlock()
		v.undiscarded[f.record.Key] = f.record.Version
	}
}

// endDiscards lets the noted files count as delivered.
func (v *Verification) endDiscards(ctx context.Context) error {
	if len(v.undiscarded) == 0 {
		return nil
	}
	c := v.copier
	return c.call(ctx, func() error {
		for key, version := range v.undiscarded {
			if c.ledger.Records().Get(key).Version == version {
				c.ledger.EndDiscard(key)
			}
		}
		err := c.ledger.Commit()
		if err != nil {
			c.reset(err)
		}
		return err
	})
}

// CountUncompared counts the present versions that no round has covered, because they have appeared behind its walk.
func (v *Verification) CountUncompared(ctx context.Context) (files int, _ error) {
	err := v.copier.call(ctx, func() error {
		for r := range v.copier.ledger.Records().All {
			seq := v.copier.modes.lastChange(r)
			if seq >= v.firstHead && r.State().IsCurrent() && !v.compared[seq] {
				files++
			}
		}
		return nil
	})
	return files, err
}

// markCompared is called for each file of a round.
func (v *Verification) markCompared(f *comparedFile) {
	if f.lastChange < v.firstHead || !f.hasAllTargets {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.compared[f.lastChange] = true
}

// HasGaps reports whether a Restart could cover more: an entry or a target was unavailable, or the targets have changed.
func (v *Verification) HasGaps() bool {
	for _, result := range v.byTarget {
		if result.Err != nil && !errors.Is(result.Err, spool.ErrUnverifiable) {
			return true
		}
	}
	return v.isPartial || !maps.EqualFunc(v.targets, v.copier.latestRoutes().Targets, slices.Equal)
}

// Restart discards the results, except for the list of repairs.
func (v *Verification) Restart() {
	earlier := v.byTarget
	v.byTarget = map[string]*Verified{}
	v.postponed = nil
	for target, old := range earlier {
		if old.Resent > 0 {
			result := v.resultLocked(target)
			result.Resent = old.Resent
			result.Repairs = old.Repairs
		}
	}
}

// Progress returns how much has been compared so far.
func (v *Verification) Progress() Amount {
	return Amount{Files: int(v.files.Load()), Bytes: v.bytes.Load()}
}

// Results returns the result for each target, sorted. It is valid until the next round.
func (v *Verification) Results() []Verified {
	filesBySet := map[ledger.TargetSet]int{}
	for _, p := range v.postponed {
		filesBySet[p.targets]++
	}
	pending := map[string]int{}
	for set, files := range filesBySet {
		for _, target := range set.List() {
			pending[target] += files
		}
	}
	var all []Verified
	for _, target := range slices.Sorted(maps.Keys(v.byTarget)) {
		result := *v.byTarget[target]
		result.Pending = pending[target]
		result.Files += result.Pending
		all = append(all, result)
	}
	return all
}

// recordOrPostpone counts the results of a file, except for the results that a delivery may change. resent has the targets
// of its earlier repairs.
func (v *Verification) recordOrPostpone(f *comparedFile, resent ledger.TargetSet) {
	v.mu.Lock()
	defer v.mu.Unlock()
	var later, resend, differing []string
	var identical int
	for _, target := range f.targets {
		result := v.resultLocked(target)
		match := f.matchAt(target)
		// An inbox that keeps its files would publish another NAME~2 at each repair.
		isRepairable := match == spool.MatchNone || (match == spool.MatchDiffers && result.Replaces)
		switch {
		case match == spool.MatchSame:
			identical++
			result.add(f.Name, match)
		case f.awaiting[target], match == MatchChanging:
			later = append(later, target)
		case isRepairable && v.repairs && !resent.Has(target):
			later = append(later, target)
			resend = append(resend, target)
			if match == spool.MatchDiffers {
				differing = append(differing, target)
			}
		default:
			result.add(f.Name, match)
		}
	}
	if len(resend) > 0 && f.mayBeDamaged() {
		v.unnoticed[f.record.Key] = true
	}
	if len(later) > 0 {
		v.postponed[ledger.SumOf(f.Name)] = postponedFile{
			targets:    ledger.NewTargetSet(later),
			resend:     ledger.NewTargetSet(resend),
			differing:  ledger.NewTargetSet(differing),
			resent:     resent.With(resend),
			isForAll:   f.hasAllTargets && len(resend) == len(f.targets),
			isComplete: f.hasAllTargets && len(resend)+identical == len(f.targets),
		}
	}
}

// record counts the results of a file in the last round.
func (v *Verification) record(f *comparedFile) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, target := range f.targets {
		match := f.matchAt(target)
		isLacking := match == spool.MatchNone || match == spool.MatchDiffers
		if isLacking && f.awaiting[target] && !f.hasFailed && v.isNewVersion(f, target) {
			match = MatchChanging
		}
		v.resultLocked(target).add(f.Name, match)
	}
}

// isNewVersion reports whether the content of a file is newer than the verification, or its mode if the target takes that.
func (v *Verification) isNewVersion(f *comparedFile, target string) bool {
	isUnseen := !f.isRecorded()
	hasNewContent := f.record.Version >= v.began || (isUnseen && !f.hasRecordedContent())
	hasNewMode := f.lastChange >= v.began || (isUnseen && !f.hasRecordedMode())
	return hasNewContent || (hasNewMode && v.takesModes[target])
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
	result.BySender = matches.BySender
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
	r.Differences = insertDifference(r.Differences, Difference{name, match})
}

// insertDifference keeps the first MaxDifferences by name.
func insertDifference(list []Difference, d Difference) []Difference {
	at, _ := slices.BinarySearchFunc(list, d, func(a, b Difference) int { return cmp.Compare(a.Name, b.Name) })
	list = slices.Insert(list, at, d)
	return list[:min(len(list), MaxDifferences)]
}

// Repair adds the files that Compare has selected to the backlog, only for the targets that lack them.
func (v *Verification) Repair(ctx context.Context) error {
	hasFailure := slices.ContainsFunc(v.Results(), func(r Verified) bool { return r.Err != nil })
	v.repairing = map[string]bool{}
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
		req.completes = func(name string) bool { return v.postponed[ledger.SumOf(name)].isCompletedBy(to) }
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
	return p.resend.List()
}

// isCompletedBy reports whether every target has the file or is due to get it, after the resend to one destination.
func (p postponedFile) isCompletedBy(to string) bool {
	return p.isComplete && to == slices.Max(p.destinations())
}

func (v *Verification) selectForRepair(name, to string) bool {
	p := v.postponed[ledger.SumOf(name)]
	if !slices.Contains(p.destinations(), to) {
		return false
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	differing := p.differing.List()
	for _, target := range p.resend.List() {
		if to != "" && to != target {
			continue
		}
		found := Difference{name, spool.MatchNone}
		if slices.Contains(differing, target) {
			found.Match = spool.MatchDiffers
		}
		result := v.resultLocked(target)
		result.Resent++
		result.Repairs = insertDifference(result.Repairs, found)
		v.repairing[target] = true
	}
	return true
}

// HasRepairs reports whether the last Repair has added files to the backlog.
func (v *Verification) HasRepairs() bool { return len(v.repairing) > 0 }

// IsRepairing reports whether files of the last Repair are still on their way. If other files have failed, it ignores the
// files that may wait for them forever: markers, and the files behind a buffer of dead letters.
func (v *Verification) IsRepairing(ctx context.Context, hasFailures bool) (isRepairing bool, _ error) {
	c := v.copier
	err := c.call(ctx, func() error {
		if !hasFailures && v.awaitsUnnoticed() {
			isRepairing = true
			return nil
		}
		for target := range v.repairing {
			var err error
			isRepairing, err = v.isRepairingAt(target, hasFailures)
			if isRepairing || err != nil {
				return err
			}
		}
		return nil
	})
	return isRepairing, err
}

// awaitsUnnoticed reports whether an unnoticed version has yet to be queued. It runs between two steps of the copier.
func (v *Verification) awaitsUnnoticed() bool {
	for key := range v.unnoticed {
		if r := v.copier.ledger.Record(key); r.IsUnqueued() && r.State().IsPresent() {
			return true
		}
	}
	return false
}

// isRepairingAt runs between two steps of the copier.
func (v *Verification) isRepairingAt(target string, hasFailures bool) (bool, error) {
	c := v.copier
	f := c.ledger.Feed(target, ledger.LaneRepeat)
	hasBacklog := f != nil && !f.IsUnlisted
	if hasBacklog && (!hasFailures || !f.IsFull) {
		return true, nil
	}
	isResent := func(name string) bool {
		r := c.ledger.Records().LookUp(name)
		isSelected := c.modes.lastChange(r) < v.repairedHead || v.unnoticed[r.Key]
		return isSelected && v.postponed[r.Key].resend.Has(target)
	}
	isAwaited := func(w ledger.WithheldCopy) bool { return w.To.Has(target) && isResent(w.Name) }
	if !hasFailures && slices.ContainsFunc(c.ledger.AllWithheld(), isAwaited) {
		return true, nil
	}
	var isQueued bool
	err := c.cfg.Outbox.EachUnconfirmed(target, func(name string, isDead bool) {
		if !isDead && (hasBacklog || isResent(name)) { // any delivery frees buffer space for the backlog
			isQueued = true
		}
	})
	mayHaveRoom := hasBacklog && c.buffers.hasShrunk(target)
	return isQueued || mayHaveRoom, err
}
