package network

import (
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/membership"
)

func TestOnlyARemovedNetworkKeyIsLeftOver(t *testing.T) {
	t.Parallel()
	const old, next = "old.", "new."
	for name, c := range map[string]struct {
		keys [3]string // of the members a, b and c, newest first
		want string
	}{
		"no network key":        {},
		"one has added":         {keys: [3]string{next + old, old, old}},
		"all have added":        {keys: [3]string{next + old, next + old, next + old}},
		"one is not secured":    {keys: [3]string{next + old, next + old, ""}},
		"one has removed":       {keys: [3]string{next, next + old, next + old}, want: "b c"},
		"one missed the change": {keys: [3]string{next, next, next + old}, want: "c"},
		"all have removed":      {keys: [3]string{next, next, next}},
	} {
		members := []membership.Member{{Meta: membership.Meta{Name: "failed", Keys: next}, State: membership.StateFailed}}
		for i, keys := range c.keys {
			members = append(members, membership.Member{Meta: membership.Meta{Name: "abc"[i : i+1], Keys: keys}, State: membership.StateAlive})
		}
		var names []string
		for _, l := range findLeftoverKeys(members) {
			names = append(names, l.name)
		}
		if got := strings.Join(names, " "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
