package fleet

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestSelectFindsAllTokensOfASiteAndNoOthers(t *testing.T) {
	t.Parallel()
	table := fsm.Table{Grants: []fsm.Grant{{Token: "a", Site: "shop-1"}, {Token: "b", Site: "Shop-1"}, {Token: "c", Site: "shop-10"}}}
	sites := []httpapi.Site{
		{Name: "kiosk-1", Token: "shared"}, {Name: "kiosk-2", Token: "shared"}, {Name: "lost", Token: "unrecorded"}, {Name: "open"},
		{Name: "shop-1", NodeID: "n1", Token: "a"}, {Name: "shop-1~n2", NodeID: "n2", Token: "older"}, {Name: "van", NodeID: "n3", Token: "own"},
		{Name: "van~n4", Token: "impostor"},
	}
	var tokens []httpapi.Token
	for _, id := range []string{"a", "b", "c", "impostor", "older", "own", "shared"} {
		tokens = append(tokens, httpapi.Token{ID: id})
	}
	h := newHolders(table, sites, tokens, map[string]string{"older": "shop-1"})
	for pattern, want := range map[string]any{
		"SHOP-1": "a b older", "shop-*": "a b older c", "shop-10": "c", "van": "own", "n3": "own", "van~n4": "impostor", "kiosk-?": "shared shared",
		"kiosk-1": httpapi.ErrConflict, "shop-1~n2": httpapi.ErrConflict, "n1": httpapi.ErrConflict, "open": httpapi.ErrConflict, "lost": httpapi.ErrConflict,
		"shop": httpapi.ErrNotFound, "shop-[": httpapi.ErrInvalid,
	} {
		selected, err := h.Select([]string{pattern})
		var ids []string
		for _, holder := range selected {
			ids = append(ids, h.Describe(holder).Tokens...)
		}
		if wantErr, fails := want.(error); fails && !errors.Is(err, wantErr) || !fails && strings.Join(ids, " ") != want {
			t.Errorf("%s: got %q and %v, want %v", pattern, ids, err, want)
		}
	}
}

func TestSuccessorHasTheCurrentRights(t *testing.T) {
	t.Parallel()
	now := time.Unix(1e9, 0)
	h := Holders{table: fsm.Table{Grants: []fsm.Grant{
		{Token: "ended", Scopes: []string{"send:e"}, ExpiresMS: now.UnixMilli(), HardLimit: true},
		{Token: "limited", Scopes: []string{"send:l"}, ExpiresMS: now.Add(2 * time.Hour).UnixMilli(), HardLimit: true},
		{Token: "renewing", Scopes: []string{"collect:r"}, Options: map[string][]string{"r": {"by-sender", "processed"}}, Subdirectories: true, LifetimeMS: time.Hour.Milliseconds()},
	}}}
	renewing := httpapi.TokenRequest{Scopes: []string{"collect:r"}, Options: map[string][]string{"r": {"by-sender", "processed"}}, Subdirectories: true, Valid: "1h0m0s", Renew: true}
	limited := httpapi.TokenRequest{Scopes: []string{"send:l"}, Valid: "2h0m0s"}
	for name, c := range map[string]struct {
		tokens []httpapi.Token // newest first; the device uses the last one
		add    httpapi.SiteReplacement
		want   httpapi.TokenRequest
	}{
		"token in use":      {tokens: []httpapi.Token{{ID: "limited"}, {ID: "renewing"}}, want: renewing},
		"unused invitation": {tokens: []httpapi.Token{{ID: "ended", Revoked: true}, {ID: "limited"}, {ID: "renewing", Revoked: true}}, want: limited},
		"all revoked":       {tokens: []httpapi.Token{{ID: "renewing", Revoked: true}, {ID: "limited", Revoked: true}}, want: renewing},
		"limit has passed":  {tokens: []httpapi.Token{{ID: "ended"}}, want: httpapi.TokenRequest{Scopes: []string{"send:e"}, Valid: "8760h0m0s", Renew: true}},
		"no grant, and additions": {
			tokens: []httpapi.Token{{ID: "older", Scopes: []string{"admin", "read", "send:o"}}},
			add:    httpapi.SiteReplacement{Send: []string{"o"}, Collect: []string{"n"}, Valid: "5m"},
			want:   httpapi.TokenRequest{Scopes: []string{"collect:n", "send:o"}, Valid: "5m"},
		},
	} {
		holder := Holder{Name: "shop", Tokens: c.tokens, Devices: []httpapi.Site{{Token: c.tokens[len(c.tokens)-1].ID}}}
		c.want.Site = "shop"
		if got, err := h.Successor(holder, c.add, now); err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v and %v, want %+v", name, got, err, c.want)
		}
	}
}

func TestThreatOnlyASitesNextDeviceInheritsItsCollectors(t *testing.T) {
	t.Parallel()
	tracker := &Tracker{book: newBook()}
	tracker.book.RecordContact(contactOf("old", "", "shop"))
	expired := contactOf("asleep", "", "van")
	expired.Caller.Expires = time.Now().Add(-time.Hour)
	tracker.book.RecordContact(expired)
	collectors := []fsm.Collector{
		{ID: "recorded", Node: "old", Token: "token-shop", External: true}, {ID: "unrecorded", Node: "gone", Token: "granted", External: true},
		{ID: "moved", Node: "old", Token: "newer", External: true}, {ID: "expired", Node: "asleep", Token: "token-van", External: true},
	}
	for name, c := range map[string]struct {
		heir    Heir
		revoked []string
		want    []fsm.CollectorID
	}{
		"next device":             {Heir{"Shop", "new"}, []string{"granted", "token-shop"}, []fsm.CollectorID{"recorded", "unrecorded"}},
		"old token is valid":      {Heir{"shop", "new"}, nil, nil},
		"another site":            {Heir{"kiosk", "new"}, []string{"granted", "token-shop"}, nil},
		"token without a name":    {Heir{"", "new"}, []string{"granted", "token-shop"}, nil},
		"own token is revoked":    {Heir{"shop", "new"}, []string{"granted", "new", "token-shop"}, nil},
		"old token has expired":   {Heir{"van", "new"}, nil, []fsm.CollectorID{"expired"}},
		"copy of the same device": {Heir{"van", "token-van"}, nil, nil},
	} {
		table := fsm.Table{Revoked: c.revoked, Grants: []fsm.Grant{{Token: "granted", Site: "shop"}}, Clusters: map[fsm.ClusterName]fsm.Cluster{"c": {Collectors: collectors}}}
		if got := tracker.Inheritance(table, "c", c.heir); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// The stolen copy of a device has joined later, so its request for the name is the newer one.
func TestRevokedDeviceLosesTheNameAndIsListedOnlyWithACollector(t *testing.T) {
	t.Parallel()
	b, own := newBook(), contactOf("own", "", "shop")
	own.Caller.Token = "new"
	b.RecordContact(own)
	b.RecordContact(contactOf("copy", "", "shop"))
	table := fsm.Table{Revoked: []string{"token-shop"}}
	if sites := b.List(Surroundings{Table: table}); len(sites) != 1 || sites[0].Name != "shop" || sites[0].NodeID != "own" {
		t.Errorf("got %+v, want only the device with the new token", sites)
	}
	table.Clusters = map[fsm.ClusterName]fsm.Cluster{"c": {Collectors: []fsm.Collector{{ID: "left", Node: "copy"}}}}
	if sites := b.List(Surroundings{Table: table}); len(sites) != 2 || !sites[1].Revoked || !strings.Contains(sites[1].Remedy, "sites rm shop~copy`") {
		t.Errorf("got %+v, want the revoked device too", sites)
	}
}

func TestRevocationAfterARestoreNamesTheCommandThatWorks(t *testing.T) {
	t.Parallel()
	table := fsm.Table{Grants: []fsm.Grant{{Token: "stolen", Site: "shop"}}}
	sites := []httpapi.Site{{Name: "late", Token: "l"}, {Name: "shop", Token: "successor"}, {Name: "unnamed", Token: "u"}}
	h := newHolders(table, sites, []httpapi.Token{{ID: "stolen"}}, map[string]string{"l": "late", "successor": "shop"})
	h.isRestored = true
	for name, want := range map[string]string{
		"late": "sites adopt --revoke l --yes", "shop": "token revoke stolen", "unnamed": "replace the network key", "silent": "unknown until it calls",
	} {
		if _, err := h.Select([]string{name}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", name, err, want)
		}
	}
}

func TestMatchSites(t *testing.T) {
	t.Parallel()
	sites := []selector{{name: "Shop-1", aliases: []string{"id1", "shop-2"}}, {name: "shop-2"}, {name: "shop-3", isNameOnly: true}}
	for arg, want := range map[string]struct {
		found  []int
		byName bool
		err    error
	}{
		"SHOP-*": {found: []int{0, 1}},
		"id1":    {found: []int{0}, byName: true},
		"shop-2": {found: []int{1}, byName: true},
		"shop-3": {found: []int{2}, byName: true},
		"id*":    {err: httpapi.ErrNotFound},
		"shop-[": {err: httpapi.ErrInvalid},
	} {
		if found, byName, err := matchSites(sites, arg); !slices.Equal(found, want.found) || byName != want.byName || !errors.Is(err, want.err) {
			t.Errorf("%s: got %v, %v, %v; want %+v", arg, found, byName, err, want)
		}
	}
}
