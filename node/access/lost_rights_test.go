package access

import (
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

func TestOnlyUndecidedPartsAreLost(t *testing.T) {
	t.Parallel()
	now := time.Now().Truncate(time.Second)
	token := keyring.Token{ID: "t", Holder: "shop", Revision: 2, Scopes: []string{"send:a", "send:b"}, Subdirectories: true, Made: now, Expires: now.Add(time.Hour), Renews: true}
	at := func(revision uint64) fsm.Grant {
		return fsm.Grant{Token: "t", Site: "shop", Revision: revision, Scopes: []string{"send:a"}, LifetimeMS: time.Hour.Milliseconds()}
	}
	decided := func(revision uint64, after time.Duration, parts ...string) fsm.Grant {
		g := at(revision)
		g.Decisions = Decide(at(revision-1), parts, now.Add(after))
		return g
	}
	for name, c := range map[string]struct {
		grant fsm.Grant
		want  []string
	}{
		"a restored grant":                   {at(1), []string{"send:b", PartSubdirectories}},
		"a change without decisions":         {at(3), nil},
		"a change by a slow clock":           {decided(3, -time.Hour, "send:b", PartSubdirectories), nil},
		"a decision after the restore":       {decided(1, time.Minute, "send:b"), []string{PartSubdirectories}},
		"a decision from before the backup":  {decided(1, -time.Minute, "send:b"), []string{"send:b", PartSubdirectories}},
		"an adoption after the token's time": {decided(1, time.Minute, everyPart), nil},
	} {
		if _, lost := WithLostChanges(c.grant, rightsIn(token)); !slices.Equal(lost, c.want) {
			t.Errorf("%s: lost %q, want %q", name, lost, c.want)
		}
	}
}

// A longer lifetime would outlast the record of a revocation.
func TestTokenWithLostChangesIsRenewedWithinItsGrant(t *testing.T) {
	t.Parallel()
	now := time.Now().Truncate(time.Second)
	token := keyring.Token{ID: "t", Holder: "shop", Revision: 1, Scopes: []string{"send:a", "send:b"}, Made: now.Add(-time.Hour), Expires: now.Add(time.Hour), Renews: true}
	renews := func(lifetime time.Duration) fsm.Table {
		return tableWith(fsm.Grant{Token: "t", Site: "shop", Scopes: []string{"send:a"}, LifetimeMS: lifetime.Milliseconds()})
	}
	for name, c := range map[string]struct {
		table fsm.Table
		due   bool
	}{
		"the same lifetime":  {renews(2 * time.Hour), true},
		"a longer lifetime":  {renews(9 * time.Hour), true},
		"a shorter lifetime": {renews(time.Hour), false},
		"a hard limit":       {tableWith(fsm.Grant{Token: "t", Site: "shop", Scopes: []string{"send:a"}, ExpiresMS: now.UnixMilli()}), false},
		"revoked":            {fsm.Table{Grants: renews(2 * time.Hour).Grants, Revoked: []string{"t"}}, false},
	} {
		next, due := successor(token, device{}, c.table, now)
		if due != c.due || !slices.Equal(next.Scopes, token.Scopes) || due && !next.Expires.Equal(now.Add(2*time.Hour)) {
			t.Errorf("%s: due %v, %+v", name, due, next)
		}
	}
}

func TestForgedRightsAreNotCarriedToANewNetworkKey(t *testing.T) {
	t.Parallel()
	now := time.Now()
	old := keyring.NewKey(now.Add(-time.Hour))
	ring := keyring.NewRing(old, keyring.NewKey(now))
	grant := fsm.Grant{Token: "t", Site: "shop", Scopes: []string{"send:a"}, LifetimeMS: time.Hour.Milliseconds()}
	grant.Approvals = []fsm.Approval{{Node: "device", Key: ring.Newest().String(), Signature: ring.Approve("device", "shop", "t")}}
	forged := keyring.Token{ID: "t", Holder: "shop", Revision: 9, Scopes: []string{"send:*"}, Renews: true, Made: now.Add(-time.Hour), Expires: now, Key: old.ID()}
	if next, _ := successor(forged, device{ring, "device"}, tableWith(grant), now); next.Key != old.ID() {
		t.Errorf("the new network key signs %+v", next)
	}
}

func TestLostSendOptionsAreKept(t *testing.T) {
	t.Parallel()
	now, scopes := time.Now().Truncate(time.Second), []string{"send:a"}
	token := keyring.Token{ID: "t", Holder: "shop", Revision: 2, Scopes: scopes, Made: now, Expires: now.Add(time.Hour), Renews: true}
	restored := firstGrant(token)
	token.SendOptions, restored.SendOptions = fsm.SendOptions{"a": {"rate": "2MB/s"}}, fsm.SendOptions{"a": {"rate": "1MB/s", "ordered": "true"}}
	merged, lost := WithLostChanges(restored, rightsIn(token))
	if len(lost) != 2 || !merged.SendOptions.Equal(token.SendOptions) || !slices.Equal(merged.Scopes, scopes) {
		t.Errorf("lost %q, merged %+v", lost, merged)
	}
}
