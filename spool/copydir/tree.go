package copydir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/sidecar/remote"
)

// A target gets only the entries of a tree that it accepts; see "Trees" in DESIGN.md.

// Unaccepted is the reason of an entry that some target does not accept, or accepts only without its executable bit or
// under another name.
var Unaccepted = intake.Reason{Kind: intake.Intended, Code: "needs-tree", Text: "may be missing, outdated or not executable in an inbox that lacks the option `tree`"}

// SetAcceptance states what the inbox of a queue accepts. In a tree, a new target waits for the first call.
func (c *Copier) SetAcceptance(queue string, accepts spool.Acceptance) {
	c.ask(func(r *requests) { r.accepts[queue] = accepts })
}

// acceptanceOf returns what a target gets. The link checks the files of a resend to a queue outside the routes.
func (c *Copier) acceptanceOf(target string) spool.Acceptance {
	if !c.cfg.Intake.Tree {
		return spool.AcceptsTree
	}
	if f := c.ledger.feeds[feedID{target, laneNormal}]; f != nil {
		return f.Accepts
	}
	return spool.AcceptsTree
}

func (c *Copier) acceptsName(target, name string) bool {
	return c.acceptanceOf(target) >= spool.AcceptanceFor(name)
}

// sendsBit reports whether a target's copy of a version is executable.
func (c *Copier) sendsBit(target string, r record) bool {
	return r.isExecutable() && c.cfg.Intake.Tree && c.acceptanceOf(target) == spool.AcceptsTree
}

// isExecutable returns the value of record.isExecutable for a file.
func (d *directory) isExecutable(st disk.Stat) bool { return d.IsTree && spool.IsExecutable(st.Mode) }

// mayRename reports whether the target of a feed may keep an older version under the name of a tree's entry. That version
// would stay in place when the target gets the option tree, unless the entry is sent again.
func (c *Copier) mayRename(f *feed, e entry, r record) bool {
	if c.acceptanceOf(f.Target) == spool.AcceptsTree || c.replaces(f.Target) {
		return false
	}
	return e.IsLater || c.mayExist(f, e) || slices.Contains(r.unaccepted().list(), f.Target)
}

// recordUnaccepted records which of the targets that have passed an entry do not get it completely.
func (c *Copier) recordUnaccepted(name string, r *record, passed, renaming []string) {
	needed := spool.AcceptanceFor(name)
	if r.isExecutable() {
		needed = spool.AcceptsTree
	}
	isAccepting := func(target string) bool {
		return c.acceptanceOf(target) >= needed && !slices.Contains(renaming, target)
	}
	lacking := slices.DeleteFunc(slices.Clone(passed), isAccepting)
	if len(passed) == 0 || (len(lacking) == 0 && r.unaccepted().isEmpty()) {
		return
	}
	r.setUnaccepted(targetSet{}.with(without(r.unaccepted().list(), passed)).with(lacking))
	c.ledger.setRecord(*r)
	if len(lacking) > 0 {
		c.dir.pass.unaccepted = cmp.Or(c.dir.pass.unaccepted, name)
		c.dir.last.unaccepted = cmp.Or(c.dir.last.unaccepted, name)
	}
}

// followMode applies a change of only the executable bit to a record, and returns the targets that need the file again.
// The version stays the same, because the other targets would get a duplicate.
func (c *Copier) followMode(f *intake.File, r *record) (targets []string) {
	if r.isExecutable() == c.dir.isExecutable(f.Stat) {
		return nil
	}
	r.setExecutable(!r.isExecutable())
	if r.IsSkipped {
		return nil
	}
	for _, pool := range queuesOf(f.To) {
		targets = append(targets, c.routes.Targets[pool]...)
	}
	c.recordUnaccepted(f.Name, r, targets, nil)
	return slices.DeleteFunc(targets, func(target string) bool { return !c.cfg.Intake.Tree || c.acceptanceOf(target) < spool.AcceptsTree })
}

// updateAcceptance stores what the inboxes have announced.
func (c *Copier) updateAcceptance(ctx context.Context, announced map[string]spool.Acceptance) error {
	var byTarget map[string]spool.Acceptance
	if c.cfg.Intake.Tree {
		byTarget = c.acceptanceByTarget(announced)
	}
	for _, f := range c.ledger.feeds {
		next := cmp.Or(byTarget[f.Target], f.Accepts)
		gets := next
		if !c.cfg.Intake.Tree { // the link then reports an inbox without subdirectories
			next, gets = spool.AcceptsUnknown, spool.AcceptsSubdirectories
		}
		if f.Lane != laneNormal || next == f.Accepts {
			continue
		}
		if err := c.oweAccepted(ctx, f, gets); err != nil {
			return err
		}
		f.forgetProbe()
		f.Accepts = next // last, so that a restart repeats the search
		c.ledger.setFeed(f)
	}
	return nil
}

// acceptanceByTarget adds the pools, which accept only what all their inboxes accept. Until an inbox responds, the stored
// value of its pool stands for it.
func (c *Copier) acceptanceByTarget(announced map[string]spool.Acceptance) map[string]spool.Acceptance {
	byTarget := maps.Clone(announced)
	for queue := range c.routes.Listed {
		pool := poolOf(queue)
		accepts := cmp.Or(announced[queue], c.acceptanceOf(pool))
		if queue != pool && accepts != spool.AcceptsUnknown {
			byTarget[pool] = min(accepts, cmp.Or(byTarget[pool], accepts))
		}
	}
	return byTarget
}

// oweAccepted makes the entries due that a target has begun to accept.
func (c *Copier) oweAccepted(ctx context.Context, f *feed, accepts spool.Acceptance) error {
	return c.reviseUnaccepted(ctx, f.Target, func(name string, r *record) bool {
		needed := spool.AcceptanceFor(name)
		lacksContent := f.Accepts != spool.AcceptsUnknown && f.Accepts < needed
		follows := lacksContent && accepts >= needed
		if follows && r.IsRead && r.AbsentAt == 0 {
			c.repeat(entry{Name: name, To: []string{f.Target}, Follows: true}, *r)
			return true
		}
		r.owe([]string{f.Target}) // an unread file is then found like a new file
		return follows || accepts == spool.AcceptsTree
	})
}

// bequeathUnaccepted treats the entries that a retired target has not accepted like its backlog; see retire.
func (c *Copier) bequeathUnaccepted(ctx context.Context, f *feed, heirs []string, joined uint64) error {
	return c.reviseUnaccepted(ctx, f.Target, func(_ string, r *record) bool {
		if isUnsent := !r.IsRead && !r.IsSkipped; isUnsent {
			*r = record{Key: r.Key}
		} else if r.Version < joined {
			r.owe(heirs)
		}
		return true
	})
}

// reviseUnaccepted passes a copy of each record that a target has not accepted to revise. If the result is true, it stores
// the copy without that target.
func (c *Copier) reviseUnaccepted(ctx context.Context, target string, revise func(name string, r *record) bool) error {
	if !slices.Contains(c.ledger.records.unacceptingTargets(), target) {
		return nil
	}
	c.dir.finder.Rescan()
	c.restartCheckpoints()
	return c.ledger.eachCurrent(ctx, 0, func(e entry, r record) error {
		if !slices.Contains(r.unaccepted().list(), target) {
			return nil
		}
		r.setUnaccepted(targetSet{}.with(without(r.unaccepted().list(), []string{target})))
		if isRevised := revise(e.Name, &r); isRevised {
			c.ledger.setRecord(r)
		}
		return c.ledger.commitIfLarge()
	})
}

// unacceptingTargets returns the union of record.unaccepted, sorted. It is safe for concurrent use.
func (s *recordSet) unacceptingTargets() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all targetSet
	for set, records := range s.unaccepted {
		if records > 0 {
			all = all.with(set.list())
		}
	}
	return all.list()
}

// checkDirectory is Read for a directory, which may have got files since it was found.
func (s Source) checkDirectory(name string) error {
	dir, err := s.Tree.OpenDir(strings.TrimSuffix(name, "/"))
	if errors.Is(err, spool.ErrUnsafe) {
		return remote.ErrGone
	}
	if err != nil {
		return readError(err)
	}
	return dir.Close()
}

// stagedMode returns the mode of a copy. The queues have no other record of the executable bit.
func (e entry) stagedMode() fs.FileMode {
	if e.sendsBit {
		return 0o740
	}
	return 0o640
}

// checkStagedMode rejects a file system that gives all files the same mode. It examines one copy of each kind.
func (c *Copier) checkStagedMode(staged disk.File, e entry) error {
	if !c.cfg.Intake.Tree || c.checkedModes[e.stagedMode()] {
		return nil
	}
	st, err := staged.Stat()
	if err != nil {
		return err
	}
	if spool.IsExecutable(st.Mode) != e.sendsBit {
		return fmt.Errorf("`tree` needs the executable bit, which the file system of %s does not store; move the staging area to another disk", c.cfg.Outbox.Dir())
	}
	c.checkedModes[e.stagedMode()] = true
	return nil
}
