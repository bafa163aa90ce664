package network

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/membership"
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
