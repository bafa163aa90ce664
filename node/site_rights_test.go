package node

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// rightsHub is the only member of a closed network. It collects for the clusters sales and alarms.
type rightsHub struct {
	*Node
	t     *testing.T
	dir   string
	admin *httpapi.Client
}

func mustOpenRightsHub(t *testing.T) *rightsHub {
	t.Helper()
	h := &rightsHub{t: t, dir: t.TempDir()}
	mustWriteWithSpools(t, h.dir, keyring.NewKey(time.Now()).Secret(), fmt.Sprintf(`
name: hub
data_dir: data
http: 127.0.0.1:%d
gossip: 127.0.0.1:%d
raft: 127.0.0.1:%d
advertise: 127.0.0.1
network: { bootstrap_expect: 1, key_file: secret }
collectors:
  - { cluster: sales, spool: in, port: %d }
  - { cluster: alarms, spool: in2, port: %d }
`, nodetest.FreePort(t), nodetest.FreePort(t), nodetest.FreePort(t), nodetest.FreePort(t), nodetest.FreePort(t)))
	h.Node = mustOpen(t, mustLoadFile(t, filepath.Join(h.dir, "relay.yaml")))
	var err error
	if h.admin, err = httpapi.NewPeerClient(h.access.Outgoing(), h.Addr()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(h.admin.Close)
	nodetest.Eventually(t, "the member's collectors", func() (bool, string) { return len(h.Table().Clusters) == 2, fmt.Sprint(h.Status()) })
	return h
}

func mustWriteWithSpools(t *testing.T, dir, secret, configuration string) {
	t.Helper()
	for _, spool := range []string{"in", "in2", "out"} {
		if err := os.MkdirAll(filepath.Join(dir, spool), 0o750); err != nil {
			t.Fatal(err)
		}
	}
	if err := datadir.WriteSecret(filepath.Join(dir, "secret"), secret); err != nil {
		t.Fatal(err)
	}
	nodetest.MustWrite(t, filepath.Join(dir, "relay.yaml"), configuration)
}

func (h *rightsHub) mustInvite(req httpapi.TokenRequest) httpapi.Token {
	h.t.Helper()
	token, err := h.admin.NewToken(h.t.Context(), req)
	if err != nil {
		h.t.Fatal(err)
	}
	return token
}

// mustPrepareSite returns the directory of a site that routes each file to the cluster in its name.
func (h *rightsHub) mustPrepareSite(token, collectors string) string {
	h.t.Helper()
	dir := h.t.TempDir()
	mustWriteWithSpools(h.t, dir, token, fmt.Sprintf(`
name: site
data_dir: data
http: 127.0.0.1:0
network: { servers: [ "https://%s" ], token_file: secret, tunnel: true }
uploaders:
  - { spool: out, nexthop: [ { match: ^sales, cluster: sales }, { match: ^alarms, cluster: alarms }, { match: ^prices, cluster: prices } ] }
collectors: [ %s ]
`, h.Addr(), collectors))
	return dir
}

func (h *rightsHub) mustStartSite(dir string) *Node {
	h.t.Helper()
	return mustOpen(h.t, mustLoadFile(h.t, filepath.Join(dir, "relay.yaml")))
}

func (h *rightsHub) mustSet(change httpapi.SiteChange) httpapi.SiteChanged {
	h.t.Helper()
	done, err := h.admin.SetSites(h.t.Context(), change)
	if err != nil || len(done.Sites) != 1 || !done.Sites[0].Changed {
		h.t.Fatalf("%+v: %+v, %v", change, done, err)
	}
	return done.Sites[0]
}

func (h *rightsHub) awaitRights(name, state string) (found httpapi.Site) {
	h.t.Helper()
	nodetest.Eventually(h.t, name+" is "+state, func() (bool, string) {
		sites := h.network.Sites()
		i := slices.IndexFunc(sites, func(s httpapi.Site) bool { return s.Name == name && s.Rights != nil && s.Rights.State == state })
		if i >= 0 {
			found = sites[i]
		}
		return i >= 0, fmt.Sprintf("%+v", sites)
	})
	return found
}

// statusWith returns the status of a request for a cluster with the given token.
func (h *rightsHub) statusWith(token, cluster string) int {
	h.t.Helper()
	resp, _ := fetch(h.t, browser(h.t, h.Node), http.MethodGet, "https://"+h.Addr()+"/v1/clusters/"+cluster, "Bearer "+token, "")
	return resp.StatusCode
}

func TestSiteFollowsItsRightsAcrossRestarts(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		h, shop := mustOpenRightsHub(t), []string{"shop-*"}
		first := h.mustInvite(httpapi.TokenRequest{Site: "shop-1", Scopes: []string{"send:sales", "collect:prices"}, Valid: "1h", Renew: true})
		dir := h.mustPrepareSite(first.Text, "{ cluster: prices, spool: in }")
		site := h.mustStartSite(dir)
		h.awaitRights("shop-1", httpapi.RightsCurrent)
		nodetest.Eventually(t, "the site's collector", func() (bool, string) {
			return len(h.Table().Clusters["prices"].Collectors) == 1, fmt.Sprint(site.Status())
		})

		// A dry run changes nothing, and a new right reaches the running site.
		index := h.Table().Index
		if h.mustSet(httpapi.SiteChange{Sites: shop, Send: []string{"alarms"}, DryRun: true}); h.Table().Index != index {
			t.Error("a dry run changed the table")
		}
		h.mustSet(httpapi.SiteChange{Sites: shop, Send: []string{"alarms"}, Options: map[string][]string{"prices": {"replace"}}})
		h.awaitRights("shop-1", httpapi.RightsCurrent)
		mustDrop(t, dir, "alarms.csv", "fire")
		awaitFile(t, site, filepath.Join(h.dir, "in2", "alarms.csv"), "fire")
		if own, _ := site.access.OwnToken(); own.ID != first.ID || !slices.Equal(own.Options["prices"], []string{"replace"}) {
			t.Errorf("the site's token is %+v", own)
		}

		// A withdrawn right ends while the site is offline, and the site catches up.
		if err := site.Close(); err != nil {
			t.Fatal(err)
		}
		changed := h.mustSet(httpapi.SiteChange{Sites: shop, StopSend: []string{"sales"}, StopCollect: []string{"prices"}})
		if left := h.Table().Clusters["prices"].Collectors; len(left) > 0 || len(changed.RemovedCollectors) != 1 {
			t.Errorf("collectors %v remain after %+v", left, changed)
		}
		if status := h.statusWith(first.Text, "sales"); status != http.StatusForbidden {
			t.Errorf("the old token gets %d for a withdrawn cluster", status)
		}
		h.awaitRights("shop-1", httpapi.RightsPending)
		if stored := mustLoadFile(t, filepath.Join(dir, "relay.yaml")).Security.Token; string(stored) == first.Text {
			t.Error("the site would start with its first token")
		}
		site = h.mustStartSite(dir)
		h.awaitRights("shop-1", httpapi.RightsCurrent)

		// One revocation covers the renewed token, and a new token in the token file wins.
		renewed, err := os.ReadFile(filepath.Join(dir, "data", config.RenewedTokenFile))
		if err = errors.Join(err, h.admin.RevokeToken(t.Context(), first.ID)); err != nil {
			t.Fatal(err)
		}
		nodetest.Eventually(t, "the rejection of the renewed token", func() (bool, string) {
			status := h.statusWith(strings.TrimSpace(string(renewed)), "alarms")
			return status == http.StatusUnauthorized, fmt.Sprint(status)
		})
		second := h.mustInvite(httpapi.TokenRequest{Site: "shop-1", Scopes: []string{"send:sales"}, Valid: "1h"})
		if err := datadir.WriteSecret(filepath.Join(dir, "secret"), second.Text); err != nil {
			t.Fatal(err)
		}
		if _, err := site.ReloadFile(t.Context()); err != nil {
			t.Fatal(err)
		}
		mustDrop(t, dir, "sales.csv", "42")
		awaitFile(t, site, filepath.Join(h.dir, "in", "sales.csv"), "42")
	})
}

func TestSiteWithAnOlderTokenIsSwitchedToRenewal(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		h, now := mustOpenRightsHub(t), time.Now().Truncate(time.Second)
		old := keyring.Token{Holder: "shop-1", Scopes: []string{"send:sales"}, Made: now, Expires: now.Add(time.Hour)}
		text := h.access.Guard().Ring().Sign(&old, keyring.KeyID{})
		if err := access.NewRecords(mustMember(t, h.network)).PutToken(t.Context(), httpapi.Token{ID: old.ID, Scopes: old.Scopes, Made: old.Made, Expires: old.Expires}); err != nil {
			t.Fatal(err)
		}
		h.mustStartSite(h.mustPrepareSite(text, ""))
		h.awaitRights("shop-1", httpapi.RightsCurrent)

		h.mustSet(httpapi.SiteChange{Sites: []string{"shop-1"}, Send: []string{"alarms"}})
		if got := h.awaitRights("shop-1", httpapi.RightsCurrent); got.Rights.Renews || !got.TokenExpires.Equal(old.Expires) {
			t.Errorf("new rights moved the expiry from %v to %v", old.Expires, got.TokenExpires)
		}
		h.mustSet(httpapi.SiteChange{Sites: []string{"shop-1"}, Renew: true})
		if got := h.awaitRights("shop-1", httpapi.RightsCurrent); !got.Rights.Renews || got.TokenExpires.Before(now.AddDate(0, 11, 0)) {
			t.Errorf("the token expires at %v, with %+v", got.TokenExpires, got.Rights)
		}
	})
}

// Between sites, a sender presents only its certificate, and no member sees the request.
func TestSiteSendsToAnotherSiteWithANewRight(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		h := mustOpenRightsHub(t)
		to := h.mustPrepareSite(h.mustInvite(httpapi.TokenRequest{Site: "depot", Scopes: []string{"collect:prices"}, Valid: "1h"}).Text, "{ cluster: prices, spool: in }")
		token := h.mustInvite(httpapi.TokenRequest{Site: "office", Scopes: []string{"send:sales"}, Valid: "1h"})
		from := h.mustPrepareSite(token.Text, "")
		depot, office := h.mustStartSite(to), h.mustStartSite(from)
		h.mustSet(httpapi.SiteChange{Sites: []string{"office"}, Send: []string{"prices"}})
		mustDrop(t, from, "prices.csv", "9")
		awaitFile(t, office, filepath.Join(to, "in", "prices.csv"), "9")
		if grants := depot.Table().Grants; len(grants) > 0 {
			t.Errorf("a site knows the rights of others: %+v", grants)
		}
		h.mustSet(httpapi.SiteChange{Sites: []string{"office"}, StopSend: []string{"prices"}})
		nodetest.Eventually(t, "the withdrawal at the receiver", func() (bool, string) {
			grant, listed := depot.Table().Grant(token.ID)
			return listed && !grant.Allows("send:prices"), fmt.Sprint(depot.Table())
		})
	})
}

// The first renewal is due after five seconds.
func TestTokenRenewsItselfWithoutRaftWrites(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		h := mustOpenRightsHub(t)
		first := h.mustInvite(httpapi.TokenRequest{Site: "shop-1", Scopes: []string{"send:sales"}, Valid: "1m", Renew: true})
		before := h.mustApplied()
		h.mustStartSite(h.mustPrepareSite(first.Text, ""))
		nodetest.Eventually(t, "a renewal", func() (bool, string) {
			sites := h.network.Sites()
			return len(sites) == 1 && sites[0].Token == first.ID && sites[0].TokenExpires.After(first.Expires), fmt.Sprintf("%+v", sites)
		})
		if after := h.mustApplied(); after != before+1 { // the first start records the device
			t.Errorf("the index of the last command rose from %d to %d", before, after)
		}
	})
}

// mustApplied returns the raft index of the last command.
func (h *rightsHub) mustApplied() uint64 {
	h.t.Helper()
	var snapshot bytes.Buffer
	if err := mustMember(h.t, h.network).SaveSnapshot(h.t.Context(), &snapshot); err != nil {
		h.t.Fatal(err)
	}
	view, _, err := fsm.ReadSnapshot(&snapshot)
	if err != nil {
		h.t.Fatal(err)
	}
	return view.Applied
}

func mustMember(t *testing.T, n *network.Network) *network.Member {
	t.Helper()
	m, err := n.Member()
	if err != nil {
		t.Fatal(err)
	}
	return m
}
