package network

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
	"github.com/bucket-relay/bucket-relay/membership"
)

const (
	ownNetwork   = "00000000-0000-4000-8000-000000000001"
	lostNetwork  = "00000000-0000-4000-8000-000000000002"
	thirdNetwork = "00000000-0000-4000-8000-000000000003"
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
		"an older site rejects it":                {[]Visit{first, first}, ""},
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

func TestAdoptionNeverGuessesTheNetwork(t *testing.T) {
	for name, tc := range map[string]struct {
		req    httpapi.SiteAdoption
		stated []string
		want   string
		err    error
	}{
		"no site":                {want: ownNetwork},
		"one site states it":     {stated: []string{"", lostNetwork}, want: lostNetwork},
		"a late site":            {stated: []string{ownNetwork}, want: ownNetwork},
		"only older sites":       {stated: []string{""}, err: httpapi.ErrConflict},
		"two networks":           {stated: []string{lostNetwork, thirdNetwork}, err: httpapi.ErrConflict},
		"the operator chooses":   {req: httpapi.SiteAdoption{Network: thirdNetwork}, stated: []string{lostNetwork, thirdNetwork}, want: thirdNetwork},
		"a wrong snapshot":       {req: httpapi.SiteAdoption{Network: thirdNetwork}, stated: []string{"", lostNetwork}, err: httpapi.ErrConflict},
		"the operator insists":   {req: httpapi.SiteAdoption{Network: thirdNetwork, Force: true}, stated: []string{lostNetwork}, want: thirdNetwork},
		"a malformed id":         {req: httpapi.SiteAdoption{Network: "hub"}, err: httpapi.ErrInvalid},
		"revoke an unknown site": {req: httpapi.SiteAdoption{Revoke: []string{"b"}}, stated: []string{lostNetwork}, err: httpapi.ErrNotFound},
	} {
		var orphans []visitor
		for _, network := range tc.stated {
			orphans = append(orphans, visitor{Visit: visitOf("a", network)})
		}
		got, err := planAdoption(tc.req, orphans, ownNetwork)
		if !errors.Is(err, tc.err) || err == nil && (got.Network != tc.want || (got.Replaces != "") != (tc.want != ownNetwork)) {
			t.Errorf("%s: got %+v, %v; want %q, %v", name, got, err, tc.want, tc.err)
		}
	}
}

// wantAdoption checks the response to a dry run that would give n the id of the lost network.
func wantAdoption(t *testing.T, n *testNode, force bool, status int, text string) {
	t.Helper()
	req := fmt.Sprintf(`{"network":%q,"force":%t,"dry_run":true}`, lostNetwork, force)
	resp := apitest.RequestWithBody(n.confirming(), http.MethodPost, "/v1/sites/adopt", req, nil)
	if body := apitest.MustRead(t, resp); resp.StatusCode != status || !strings.Contains(body, text) {
		t.Errorf("%s: got %d %s, want %d %q", req, resp.StatusCode, body, status, text)
	}
}

func TestMemberWithSitesAdoptsOnlyByForce(t *testing.T) {
	t.Parallel()
	const token = "0123456789abcdef"
	n := mustOpenAlone(t)
	eventually(t, "a network id", func() (bool, string) { return n.ID() != "", "" })
	wantAdoption(t, n, false, http.StatusOK, lostNetwork)

	// The member lists the site, but has seen no poll, as after a restart.
	if err := n.PutToken(t.Context(), httpapi.Token{ID: token, Scopes: []string{"send:c"}, Made: time.Now(), Expires: time.Now().Add(time.Hour)}); err != nil {
		t.Fatal(err)
	}
	n.RecordContact(httpapi.SiteContact{NodeID: "offline", Proven: true, Caller: httpapi.Caller{Token: token}, Every: time.Minute})
	wantAdoption(t, n, false, http.StatusConflict, "afterwards: offline;")

	if err := n.CheckVisit(visitOf("online", n.ID())); err != nil {
		t.Fatal(err)
	}
	wantAdoption(t, n, false, http.StatusConflict, "afterwards: online, offline;")
	wantAdoption(t, n, true, http.StatusOK, lostNetwork)
}

// The dry run must fail, because the command restores its snapshot after it.
func TestNetworkWithOtherMembersNeverAdopts(t *testing.T) {
	t.Parallel()
	gossip := fmt.Sprintf("127.0.0.1:%d", freePort(t))
	first := mustOpen(t, mustLoadFile(t, memberFile(t, "n1", gossip, "bootstrap_expect: 1", "")))
	eventually(t, "a network id", func() (bool, string) { return first.ID() != "", "" })
	second := mustOpen(t, mustLoadFile(t, memberFile(t, "n2", "127.0.0.1:0", "join: [ "+gossip+" ]", "")))
	m, _ := first.parts()
	eventually(t, "a nonvoter", func() (bool, string) { return len(m.peer.Servers()) == 2, fmt.Sprint(m.peer.Servers()) })
	wantAdoption(t, first, true, http.StatusConflict, "only a network with one member")

	if err := second.Close(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "n2 to be unreachable", func() (bool, string) {
		all := m.pool.Members()
		return !slices.ContainsFunc(all, func(one membership.Member) bool { return one.NodeID == second.id.Get().NodeID && one.Reachable() }), fmt.Sprint(all)
	})
	wantAdoption(t, first, true, http.StatusConflict, "only a network with one member")
}
