package fleet

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// visitLifetime is how long a poll counts. It exceeds the longest delay of a site that rejects its server.
const visitLifetime = 20 * time.Minute

// Visit is a site's poll with a valid token.
type Visit struct {
	Token   fsm.Token // the record that the token would have
	Grant   fsm.Grant // likewise; it has no Site if the token names none
	Address string    // IP address
	// Network is the network id that the site states. It is empty for a new site.
	Network string
	// IsLongPoll is false for a site's first poll after a failure. The site continues with long polls only if it
	// has accepted the table in the response.
	IsLongPoll bool
}

// visitor is the last visit with a token. Its Network is the best evidence so far, and empty if there is none.
type visitor struct {
	Visit
	at time.Time // zero until the first poll
	// hasChecked is set after a poll that was not long. Before that, a long poll may be meant for a previous member at this address.
	hasChecked bool
}

func (v visitor) name() string { return cmp.Or(v.Grant.Site, "token "+v.Token.ID) }

// isCalled reports whether name is the site's name or the id of its token. A replaced device has the name of its successor.
func (v visitor) isCalled(name string) bool {
	return name == v.Token.ID || strings.EqualFold(name, v.name())
}

// isRecent reports whether the last poll still counts.
func (v visitor) isRecent(now time.Time) bool { return now.Sub(v.at) < visitLifetime }

// isForeign reports whether the site is known to belong to a network other than own.
func (v visitor) isForeign(own string) bool { return v.Network != "" && v.Network != own }

// isUnrecorded reports whether the token names a site and has no record.
func (v visitor) isUnrecorded(view fsm.View) bool {
	return v.Grant.Site != "" && !view.HasToken(v.Token.ID)
}

// visitors remembers the last visit with each token. Only the network key can create tokens, which bounds its size.
// The zero value is empty. Safe for concurrent use.
type visitors struct {
	mu      sync.Mutex
	byToken map[string]visitor
}

func (vs *visitors) update(token string, change func(*visitor)) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	if vs.byToken == nil {
		vs.byToken = map[string]visitor{}
	}
	v := vs.byToken[token]
	change(&v)
	vs.byToken[token] = v
}

func (vs *visitors) get(token string) visitor {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	return vs.byToken[token]
}

// record records a poll at a member of the network own.
func (vs *visitors) record(visit Visit, own string, now time.Time) {
	vs.update(visit.Token.ID, func(v *visitor) {
		if visit.IsLongPoll && v.hasChecked {
			visit.Network = own
		}
		*v = visitor{visit, now, v.hasChecked || !visit.IsLongPoll}
	})
}

// recent returns the visitors that have polled lately and that match, sorted by name.
func (vs *visitors) recent(now time.Time, matches func(visitor) bool) (found []visitor) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	for _, v := range vs.byToken {
		if v.isRecent(now) && v.Token.ExpiresMS > now.UnixMilli() && matches(v) {
			found = append(found, v)
		}
	}
	slices.SortFunc(found, func(a, b visitor) int {
		return cmp.Or(httpapi.CompareNames(a.name(), b.name()), cmp.Compare(a.Token.ID, b.Token.ID))
	})
	return found
}

// listVisitors returns the first names for a message.
func listVisitors(all []visitor) string {
	var names []string
	for _, v := range all {
		names = append(names, v.name())
	}
	return listNames(names)
}
