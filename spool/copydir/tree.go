package copydir

import (
	"cmp"
	"maps"
	"slices"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// A target gets only the entries of a tree that it accepts; see "Trees" in DESIGN.md.

// Unaccepted is the reason of an entry that some target does not accept, or accepts only without its executable bit or
// under another name.
var Unaccepted = intake.Reason{Kind: intake.Intended, Code: "needs-tree", Text: "may be missing, outdated or not executable in an inbox that lacks the option `tree`"}

// acceptanceOf returns what a target gets. The link checks the files of a resend to a queue outside the routes.
func (s *feedSet) acceptanceOf(target string) spool.Acceptance {
	if !s.isTree {
		return spool.AcceptsTree
	}
	if f := s.ledger.MainFeed(target); f != nil {
		return f.Accepts
	}
	return spool.AcceptsTree
}

func (s *feedSet) acceptsName(target, name string) bool {
	return s.acceptanceOf(target) >= spool.AcceptanceFor(name)
}

// takesModes reports whether a target gets a file again when only its executable bit has changed.
func (s *feedSet) takesModes(target string) bool {
	return s.isTree && s.acceptanceOf(target) == spool.AcceptsTree
}

// sendsBit reports whether a target's copy of a version is executable. A target that does not accept a tree still gets the
// content, because every file on FAT or SMB may look executable.
func (s *feedSet) sendsBit(target string, r ledger.Record) bool {
	return r.IsExecutable() && s.takesModes(target)
}

// mayRename reports whether the target of a feed may keep an older version under the name of a tree's entry, and publish
// this version as NAME~2. The older version would stay in place when the target gets the option tree, unless the entry is
// sent again.
func (s *feedSet) mayRename(f *ledger.Feed, e ledger.Entry, r ledger.Record) bool {
	if s.acceptanceOf(f.Target) == spool.AcceptsTree || s.replaces(f.Target) {
		return false
	}
	return e.IsLater || s.mayExist(f, e) || slices.Contains(r.Unaccepted().List(), f.Target)
}

// recordUnaccepted records which of the targets that have passed an entry do not get it completely, and reports whether
// there are any. renaming has the targets for which mayRename holds.
func (s *feedSet) recordUnaccepted(name string, r ledger.Record, passed, renaming []string) (isLacking bool) {
	needed := spool.AcceptanceFor(name)
	if r.IsExecutable() {
		needed = spool.AcceptsTree
	}
	isAccepting := func(target string) bool {
		return s.acceptanceOf(target) >= needed && !slices.Contains(renaming, target)
	}
	lacking := slices.DeleteFunc(slices.Clone(passed), isAccepting)
	if len(passed) == 0 || (len(lacking) == 0 && r.Unaccepted().IsEmpty()) {
		return false
	}
	s.ledger.Offer(r.Key, passed, lacking)
	return len(lacking) > 0
}

// acceptanceByTarget adds the unassigned queues, which accept only what all their inboxes accept. Until an inbox
// responds, the stored value of its unassigned queue stands for it.
func (s *feedSet) acceptanceByTarget(announced map[string]spool.Acceptance) map[string]spool.Acceptance {
	byTarget := maps.Clone(announced)
	for queue := range s.routes.Listed {
		unassigned := unassignedQueueOf(queue)
		accepts := cmp.Or(announced[queue], s.acceptanceOf(unassigned))
		if queue == unassigned || accepts == spool.AcceptsUnknown {
			continue
		}
		if byTarget[unassigned] == spool.AcceptsUnknown || accepts < byTarget[unassigned] {
			byTarget[unassigned] = accepts
		}
	}
	for _, unassigned := range s.routes.EmptyPools { // no inbox may ever have responded, and the jobs must be queued
		byTarget[unassigned] = cmp.Or(byTarget[unassigned], s.acceptanceOf(unassigned), spool.AcceptsSubdirectories)
	}
	return byTarget
}
