package inbox

import (
	"cmp"
	"slices"

	"github.com/bucket-relay/bucket-relay/spool"
)

// The items of one PublishAll call whose arrivals have InOrder set form a chain. Each step that can
// reject one item also rejects the rest of its chain, so the published items are always a prefix of
// the chain. A chain never spans two groups.

// linkInOrder makes each item that must be published in order follow the previous such item.
func linkInOrder(all []spool.Staging) {
	var previous *staging
	for _, one := range all {
		if s := one.(*staging); s.arrival.InOrder && !s.ended {
			s.follows = previous
			previous = s
		}
	}
}

// isBehindRejected reports whether the item's predecessor will not be published.
func (s *staging) isBehindRejected() bool { return s.follows != nil && s.follows.rejection != nil }

// mayBeRenamed reports whether the item's predecessor, if it has one, is in the inbox.
func (s *staging) mayBeRenamed() bool { return s.follows == nil || s.follows.step == stepRenamed }

// hasChain reports whether any item of a group follows another.
func hasChain(group []*staging) bool {
	return slices.ContainsFunc(group, func(s *staging) bool { return s.follows != nil })
}

// restoreOrder sorts the items that recovery must rename, and links them into one chain per outbox.
// An ordered outbox gives ascending seqs to its waiting files, even across epochs. undone lists the
// PREPARED items that recovery cannot publish.
func restoreOrder(staged []*staging, undone []itemKey) {
	slices.SortFunc(staged, func(a, b *staging) int {
		return cmp.Or(cmp.Compare(a.row.number(), b.row.number()), cmp.Compare(a.row.key.id().Seq, b.row.key.id().Seq))
	})
	last := map[spool.SpoolID]*staging{}
	for _, s := range staged {
		if !s.row.inOrder {
			continue
		}
		id := s.row.key.id()
		s.follows = last[id.Spool]
		last[id.Spool] = s
		if slices.ContainsFunc(undone, func(k itemKey) bool { return k.id().Spool == id.Spool && k.id().Seq < id.Seq }) {
			s.follows = &staging{} // a predecessor that is never renamed
		}
	}
}
