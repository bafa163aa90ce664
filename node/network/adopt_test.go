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
	"github.com/bucket-relay/bucket-relay/node/network/fleet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

const lostNetwork = "00000000-0000-4000-8000-000000000002"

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
	simnet.Test(t, func(t *testing.T) {
		const token = "0123456789abcdef"
		n := mustOpenAlone(t)
		eventually(t, "a network id", func() (bool, string) { return n.ID() != "", "" })
		wantAdoption(t, n, false, http.StatusOK, lostNetwork)

		// The member lists the site, but has seen no poll, as after a restart.
		if err := n.mustRecords().PutToken(t.Context(), httpapi.Token{ID: token, Scopes: []string{"send:c"}, Made: time.Now(), Expires: time.Now().Add(time.Hour)}); err != nil {
			t.Fatal(err)
		}
		n.RecordContact(httpapi.SiteContact{NodeID: "offline", Proven: true, Caller: httpapi.Caller{Token: token}, Every: time.Minute})
		wantAdoption(t, n, false, http.StatusConflict, "afterwards: offline;")

		visit := fleet.Visit{Token: fsm.Token{ID: "online", Scopes: []string{"send:c"}, ExpiresMS: 1 << 60}, Grant: fsm.Grant{Site: "online"}, Network: n.ID()}
		if err := n.mustMember().Orphans().CheckVisit(visit); err != nil {
			t.Fatal(err)
		}
		wantAdoption(t, n, false, http.StatusConflict, "afterwards: online, offline;")
		wantAdoption(t, n, true, http.StatusOK, lostNetwork)
	})
}

// The dry run must fail, because the command restores its snapshot after it.
func TestNetworkWithOtherMembersNeverAdopts(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		first := mustOpen(t, mustLoadFile(t, memberFile(t, "n1", seed, "bootstrap_expect: 1", "")))
		eventually(t, "a network id", func() (bool, string) { return first.ID() != "", "" })
		second := mustOpen(t, mustLoadFile(t, memberFile(t, "n2", "127.0.0.1:0", "join: [ "+seed+" ]", "")))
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
	})
}

func TestAdoptionWithdrawsTheRightsOfEarlierTokens(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		const token = "0123456789abcdef"
		n, scopes := mustOpenAlone(t), []string{"send:sales"}
		eventually(t, "a network id", func() (bool, string) { return n.ID() != "", "" })
		err := n.mustMember().Orphans().CheckVisit(fleet.Visit{
			Token: fsm.Token{ID: token, Scopes: scopes, ExpiresMS: time.Now().Add(time.Hour).UnixMilli()},
			Grant: fsm.Grant{Token: token, Site: "shop", Scopes: scopes, Revision: 2, LifetimeMS: 1e6}, Network: n.ID(),
		})
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, "a grant that limits earlier tokens", func() (bool, string) {
			body := apitest.MustRead(t, apitest.RequestWithBody(n.confirming(), http.MethodPost, "/v1/sites/adopt", "{}", nil))
			grant, _ := n.mustMember().View().Table.Grant(token)
			return len(grant.Withdrawn) == 1 && len(grant.Scopes) == 1, fmt.Sprint(grant, body)
		})
	})
}

// The first polls of both sites have arrived before the member was open.
func TestUnrecordedSiteRepeatsAMissedFirstPoll(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		const recorded, unrecorded = "0123456789abcdef", "fedcba9876543210"
		n, scopes := mustOpenAlone(t), []string{"send:c"}
		eventually(t, "a network id", func() (bool, string) { return n.ID() != "", "" })
		if err := n.mustRecords().PutToken(t.Context(), httpapi.Token{ID: recorded, Scopes: scopes, Made: time.Now(), Expires: time.Now().Add(time.Hour)}); err != nil {
			t.Fatal(err)
		}
		for i, poll := range []struct {
			token, network string
			want           error
		}{
			{recorded, "", nil},
			{unrecorded, "", httpapi.ErrUnavailable},
			{unrecorded, "", httpapi.ErrUnavailable}, // the site repeats the poll without its tag
			{unrecorded, n.ID(), nil},
			{unrecorded, "", nil},
		} {
			err := n.mustMember().Orphans().CheckVisit(fleet.Visit{
				Token: fsm.Token{ID: poll.token, Scopes: scopes, ExpiresMS: 1 << 60}, Grant: fsm.Grant{Site: "shop"},
				Network: poll.network, IsLongPoll: poll.network == "",
			})
			if !errors.Is(err, poll.want) {
				t.Errorf("poll %d: got %v, want %v", i, err, poll.want)
			}
		}
		resp := apitest.RequestWithBody(n.confirming(), http.MethodPost, "/v1/sites/adopt", `{"dry_run":true}`, nil)
		if body := apitest.MustRead(t, resp); resp.StatusCode != http.StatusOK || !strings.Contains(body, unrecorded) {
			t.Errorf("the plan is %d %s", resp.StatusCode, body)
		}
	})
}
