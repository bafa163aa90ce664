package access

import (
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

func TestThreatOnlyAnApprovedDeviceGetsTheNewNetworkKey(t *testing.T) {
	t.Parallel()
	now := time.Now()
	old, next := keyring.NewKey(now.Add(-time.Hour)), keyring.NewKey(now)
	ring, limit := keyring.NewRing(old, next), now.Add(time.Hour).Truncate(time.Second)
	valid := ring.Approve("device", "shop", "t")
	for name, c := range map[string]struct {
		node, holder, signature string
		revoked                 []string
	}{
		"approved":                      {"device", "shop", valid, nil},
		"only a token":                  {"", "shop", valid, nil},
		"another device":                {"thief", "shop", valid, nil},
		"another name in the token":     {"device", "depot", valid, nil},
		"signed by the old network key": {"device", "shop", keyring.NewRing(old).Approve("device", "shop", "t"), nil},
		"approved for another token":    {"device", "shop", ring.Approve("device", "shop", "replaced"), nil},
		"revoked after its approval":    {"device", "shop", valid, []string{"t"}},
	} {
		grant := fsm.Grant{Token: "t", Site: "shop", Scopes: []string{"send:a"}, ExpiresMS: limit.UnixMilli(), Approvals: []fsm.Approval{{Node: c.node, Signature: c.signature}}}
		forged := keyring.Token{ID: "t", Holder: c.holder, Scopes: []string{"admin"}, Renews: true, Expires: now.AddDate(9, 0, 0), Key: old.ID()}
		got, due := successor(forged, device{ring, c.node}, fsm.Table{Grants: []fsm.Grant{grant}, Revoked: c.revoked}, now)
		if carried := due && got.Key == next.ID(); carried != (name == "approved") {
			t.Errorf("%s: carried over: %v", name, carried)
		}
		if due && (!slices.Equal(got.Scopes, grant.Scopes) || !got.Expires.Equal(limit) || got.Renews) {
			t.Errorf("%s: the token exceeds its grant: %+v", name, got)
		}
	}
}
