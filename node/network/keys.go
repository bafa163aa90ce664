package network

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// removalGrace is how long an operator may take to run `key remove` on every member.
const removalGrace = 10 * time.Minute

// leftoverKeys is a member that accepts old network keys which other members have removed.
type leftoverKeys struct {
	id, name  string   // of the member
	keys      []string // sorted
	removedBy []string // sorted names
	since     time.Time
}

// findLeftoverKeys compares the network keys of the running members. A member has removed an old network key if it lacks
// that one and has the newest. A member that has not received the newest yet therefore proves nothing.
func findLeftoverKeys(members []membership.Member) (found []leftoverKeys) {
	members = slices.DeleteFunc(slices.Clone(members), func(g membership.Member) bool { return !g.Reachable() })
	slices.SortFunc(members, func(x, y membership.Member) int { return httpapi.CompareNames(x.Name, y.Name) })
	for _, holder := range members {
		if len(holder.Keys) <= membership.KeyBytes {
			continue
		}
		own := keyNames(holder.Keys)
		l := leftoverKeys{id: holder.NodeID, name: holder.Name}
		for _, other := range members {
			theirs := keyNames(other.Keys)
			removed := slices.DeleteFunc(slices.Clone(own[1:]), func(key string) bool { return slices.Contains(theirs, key) })
			if slices.Contains(theirs, own[0]) && len(removed) > 0 {
				l.keys = append(l.keys, removed...)
				l.removedBy = append(l.removedBy, other.Name)
			}
		}
		l.keys = slices.Compact(slices.Sorted(slices.Values(l.keys)))
		if len(l.keys) > 0 {
			found = append(found, l)
		}
	}
	return found
}

// condition describes the member to the member with the id self.
func (l leftoverKeys) condition(self string) spool.Condition {
	remove := message.Format("run %s on %s", message.Run("key remove").Mention(), message.Member(l.name))
	if l.id == self {
		remove = message.Format("run %s", message.Run("key remove"))
	}
	others := strings.Join(l.removedBy, ", ")
	c := spool.Stuck(spool.CodeConfiguration,
		"member "+l.name+" still accepts the old network key "+strings.Join(l.keys, ", ")+", which was removed on "+others,
		message.Format("%s; if the old network key is still secret and needed, put it back on %s with %s instead", remove, others, addKey.Mention()))
	c.Since = l.since
	return c
}

var addKey = message.Run("key add", message.Choice("FILE"))

// leftoverWatch remembers since when members have had leftover keys. The zero value is ready to use. Safe for concurrent use.
type leftoverWatch struct {
	mu    sync.Mutex
	since map[string]time.Time // by node id
}

// date sets the field since of each member, and forgets all other members.
func (w *leftoverWatch) date(found []leftoverKeys, now time.Time) []leftoverKeys {
	w.mu.Lock()
	defer w.mu.Unlock()
	since := make(map[string]time.Time, len(found))
	for i, l := range found {
		found[i].since = cmp.Or(w.since[l.id], now)
		since[l.id] = found[i].since
	}
	w.since = since
	return found
}

// The methods below name a wrong network key as the cause of an absence. To gossip and raft, such a member is simply down.

const remedySameKey = "give all members the same file in network.key_file and restart"

// keyFault reports that a member is alone, and has found only nodes with another network key.
func (m *Member) keyFault() spool.Condition {
	reason := m.otherKeyReason()
	if reason == "" {
		return spool.Condition{}
	}
	if m.id.Get().NetworkID == "" { // a new member; the command that started it stops waiting at this cause
		return spool.Stuck(spool.CodeNetwork, reason, remedySameKey).WithCause(httpapi.CauseOtherKey)
	}
	return spool.Stuck(spool.CodeNetwork, reason, message.Format(remedySameKey+"; keep data_dir. "+
		"If the network key was replaced while this member was away or after its backup, "+
		"run %s with a copy of another member's key file instead, and then %s. If network.join is wrong, correct it and restart. "+
		"If the nodes have formed separate networks, their status then says how to keep one of them", addKey, message.Run("key remove").Mention()))
}

// otherKeyReason describes the nodes with another network key that a member has found while it is alone, or returns "".
func (m *Member) otherKeyReason() string {
	if alone := m.pool.Reason(); strings.Contains(alone, keyring.ErrOtherKey.Error()) { // memberlist keeps only the text of an error
		return alone
	}
	self := m.id.Get().NodeID
	if slices.ContainsFunc(m.pool.Members(), func(g membership.Member) bool { return g.NodeID != self && g.Reachable() }) {
		return ""
	}
	var found []string // a member without network.join dials the others only in raft
	for _, s := range m.peer.Servers() {
		if m.guard.HasOtherKey(s.Address) {
			found = append(found, cmp.Or(m.names.RecordedNodes()[s.ID], s.Address))
		}
	}
	if len(found) == 0 {
		return ""
	}
	slices.Sort(found)
	return "this member has a different network key than " + strings.Join(found, " and ")
}

// problems implements [Network.MemberProblems].
func (m *Member) problems() []MemberProblem {
	if !m.keyFault().OK() { // the others are not down, and the network needs no recovery
		return nil
	}
	c := m.absences.census()
	all := c.problems()
	for _, a := range c.absent {
		i := slices.IndexFunc(all, func(p MemberProblem) bool { return p.Name == a.label() })
		if i >= 0 {
			all[i].Condition = m.absenceCondition(c, a)
		}
	}
	return append(m.tooOldProblems(), all...)
}

// absenceCondition is [census.condition], corrected if the absent member or this one has a wrong network key.
func (m *Member) absenceCondition(c census, a absence) spool.Condition {
	out := c.condition(a)
	if !m.keyFault().OK() {
		out.SetRemedy("%s", remedySameKey)
	} else if a.state == stateStopped && m.hasOtherKey(a.id) {
		out.SetReason("member %s has a different network key; no contact since %s", a.label(), formatTime(a.since))
		out.SetRemedy("copy the file in network.key_file to %s, and restart it there; keep its data_dir", a.subject())
	}
	return out
}

// hasOtherKey reports whether raft or gossip has met another network key at the address of a member.
func (m *Member) hasOtherKey(id string) bool {
	for _, s := range m.peer.Servers() {
		if s.ID == id && m.guard.HasOtherKey(s.Address) {
			return true
		}
	}
	return slices.ContainsFunc(m.pool.Members(), func(g membership.Member) bool { return g.NodeID == id && m.guard.HasOtherKey(g.Address) })
}
