package copydir

import (
	"context"
	"maps"
	"slices"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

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
