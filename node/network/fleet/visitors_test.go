package fleet

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

func visitOf(name, network string) Visit {
	return Visit{Token: fsm.Token{ID: name, Scopes: []string{"send:c"}, ExpiresMS: 1 << 60}, Grant: fsm.Grant{Site: name}, Network: network}
}

func TestVisitsShowTheNetworkOfASite(t *testing.T) {
	first, stated, long := visitOf("a", ""), visitOf("a", lostNetwork), visitOf("a", "")
	long.IsLongPoll = true
	for name, tc := range map[string]struct {
		visits []Visit
		want   string
	}{
		"a new site accepts the table":            {[]Visit{first, long}, ownNetwork},
		"a new site rejects it":                   {[]Visit{first, first}, ""},
		"long polls were meant for a lost member": {[]Visit{long, long}, ""},
		"a site states its network":               {[]Visit{long, stated}, lostNetwork},
		"a site was reset":                        {[]Visit{stated, first, long}, ownNetwork},
	} {
		var vs visitors
		now, all := time.Now(), func(visitor) bool { return true }
		for _, visit := range tc.visits {
			vs.record(visit, ownNetwork, now)
		}
		if got := vs.recent(now, all); len(got) != 1 || got[0].Network != tc.want {
			t.Errorf("%s: got %+v, want the network %q", name, got, tc.want)
		}
		if got := vs.recent(now.Add(visitLifetime), all); len(got) != 0 {
			t.Errorf("%s: the visit has not expired", name)
		}
	}
}
