package node

import (
	"bytes"
	"cmp"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/network/offline"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// restoredShop is a hub with a backup, and a site that derives its outboxes and inboxes from its token.
type restoredShop struct {
	*rightsHub
	site    *Node
	siteDir string
	backup  []byte
}

// mustBackUpShop starts a site that sends to sales and collects for prices, and saves the hub's state.
func mustBackUpShop(t *testing.T, valid string) *restoredShop {
	t.Helper()
	s := &restoredShop{rightsHub: mustOpenRightsHub(t), siteDir: t.TempDir()}
	token := s.mustInvite(httpapi.TokenRequest{Site: "shop", Scopes: []string{"send:sales", "collect:prices"}, Valid: valid, Renew: true})
	mustWriteWithSpools(t, s.siteDir, token.Text, fmt.Sprintf(`
name: shop
data_dir: data
http: 127.0.0.1:0
network: { servers: [ "https://%s" ], token_file: secret, tunnel: true }
managed: { base_dir: . }
`, s.Addr()))
	s.site = s.mustStartSite(s.siteDir)
	s.awaitSpools("in/prices out/sales")
	s.awaitOK()
	s.mustSave()
	return s
}

func (s *restoredShop) mustSave() {
	s.t.Helper()
	var snapshot bytes.Buffer
	s.must(mustMember(s.t, s.network).SaveSnapshot(s.t.Context(), &snapshot))
	s.backup = snapshot.Bytes()
}

func (s *restoredShop) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *restoredShop) set(change httpapi.SiteChange) {
	s.t.Helper()
	change.Sites = []string{"shop"}
	s.mustSet(change)
}

// mustRestore stops the site, and replaces the hub with a member that continues from the backup.
func (s *restoredShop) mustRestore() {
	s.t.Helper()
	s.mustLoseHub()
	saved, err := offline.InspectSnapshot(bytes.NewReader(s.backup))
	s.must(err)
	s.must(s.admin.RestoreSnapshot(s.t.Context(), bytes.NewReader(s.backup), true))
	_, err = s.admin.AdoptSites(s.t.Context(), httpapi.SiteAdoption{Network: saved.NetworkID, Force: true})
	s.must(err)
}

// mustLoseHub stops the site, and replaces the hub with an empty one.
func (s *restoredShop) mustLoseHub() {
	s.t.Helper()
	s.must(s.site.Close())
	s.must(s.Close())
	for _, dir := range []string{"data", "in/.relay", "in2/.relay"} {
		s.must(os.RemoveAll(filepath.Join(s.dir, dir)))
	}
	time.Sleep(5 * time.Second)
	s.Node = mustOpen(s.t, mustLoadFile(s.t, filepath.Join(s.dir, "relay.yaml")))
	if m, err := s.network.Member(); err == nil && m.IsWaiting() {
		s.must(m.FormAlone(s.t.Context()))
	}
	nodetest.Eventually(s.t, "the new hub", func() (bool, string) { return s.Status().Ready, fmt.Sprint(s.Status()) })
}

// awaitSpools waits until the site is configured with these directories, sorted and separated by spaces.
func (s *restoredShop) awaitSpools(want string) {
	s.t.Helper()
	nodetest.Eventually(s.t, "the site has "+want, func() (bool, string) { return s.spools() == want, s.spools() })
}

func (s *restoredShop) spools() string {
	var all []string
	for _, u := range s.site.config().Uploaders {
		all = append(all, "out/"+filepath.Base(u.Spool))
	}
	token, _ := s.site.access.OwnToken()
	for _, c := range s.site.config().Collectors {
		all = append(all, strings.Join(append([]string{"in/" + string(c.Cluster)}, token.Options[string(c.Cluster)]...), ","))
	}
	return strings.Join(slices.Sorted(slices.Values(all)), " ")
}

// awaitAll waits until the statuses of the hub and the site, and the site's entry in the list, satisfy a condition.
func (s *restoredShop) awaitAll(what string, holds func(status, remedy string) bool) {
	s.t.Helper()
	nodetest.Eventually(s.t, what, func() (bool, string) {
		hub, site, list := s.Status(), s.site.Status(), s.network.Sites()
		all := len(list) == 1 && holds(list[0].Status, list[0].Remedy) && holds(hub.Status, hub.Remedy) && holds(site.Status, site.Remedy)
		return all, fmt.Sprintf("%+v\n%+v\n%+v", hub, site, list)
	})
}

func (s *restoredShop) awaitOK() {
	s.t.Helper()
	s.awaitRights("shop", httpapi.RightsCurrent)
	s.awaitAll("no problem", func(status, _ string) bool { return status == httpapi.StatusOK })
}

func (s *restoredShop) awaitDifference() {
	s.t.Helper()
	s.awaitRights("shop", httpapi.RightsDiffers)
	s.awaitAll("the advice to adopt", func(status, remedy string) bool {
		return status == httpapi.StatusStuck && strings.Contains(remedy, "sites adopt")
	})
}

// awaitListedRemedy waits until the hub lists a site as stuck, with a remedy that contains a text.
func (s *restoredShop) awaitListedRemedy(name, text string) {
	s.t.Helper()
	nodetest.Eventually(s.t, name+" has the remedy "+text, func() (bool, string) {
		list := s.network.Sites()
		return slices.ContainsFunc(list, func(site httpapi.Site) bool {
			return site.Name == name && site.Status == httpapi.StatusStuck && strings.Contains(site.Remedy, text)
		}), fmt.Sprintf("%+v", list)
	})
}

func (s *restoredShop) mustAdopt(dryRun bool) []httpapi.AdoptedRights {
	s.t.Helper()
	done, err := s.admin.AdoptSites(s.t.Context(), httpapi.SiteAdoption{DryRun: dryRun})
	s.must(err)
	return done.Rights
}

func (s *restoredShop) renewedToken() string {
	s.t.Helper()
	raw, err := os.ReadFile(filepath.Join(s.siteDir, "data", config.RenewedTokenFile))
	s.must(err)
	return strings.TrimSpace(string(raw))
}

func TestRestoreKeepsTheLaterRightsOfASite(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	type changes = []httpapi.SiteChange
	send := func(cluster string) httpapi.SiteChange { return httpapi.SiteChange{Send: []string{cluster}} }
	stop := func(cluster string) httpapi.SiteChange { return httpapi.SiteChange{StopSend: []string{cluster}} }
	replace := map[string][]string{"prices": {"replace"}}
	for name, c := range map[string]struct {
		lost, before, after changes // after the backup; before the site returns; after it has returned
		had, has            string  // the site's directories before the restore, and at the end if they differ
		differs             bool    // an adoption is needed at the end
	}{
		"wider":      {lost: changes{send("alarms")}, had: "in/prices out/alarms out/sales", differs: true},
		"narrower":   {lost: changes{{StopCollect: []string{"prices"}}}, had: "out/sales", differs: true},
		"an option":  {lost: changes{{Options: replace}}, had: "in/prices,replace out/sales", differs: true},
		"repeated":   {lost: changes{send("alarms")}, had: "in/prices out/alarms out/sales", before: changes{send("alarms")}},
		"overruled":  {lost: changes{send("alarms")}, had: "in/prices out/alarms out/sales", after: changes{stop("alarms")}, has: "in/prices out/sales"},
		"given back": {lost: changes{stop("sales")}, had: "in/prices", after: changes{send("sales")}, has: "in/prices out/sales"},
		"the same revision": {
			lost: changes{send("alarms")}, had: "in/prices out/alarms out/sales",
			before: changes{stop("sales")}, has: "in/prices out/alarms", differs: true,
		},
		"a lower revision": {
			lost: changes{send("alarms"), send("stock")}, had: "in/prices out/alarms out/sales out/stock",
			before: changes{{Send: []string{"stock"}, StopSend: []string{"alarms"}}}, has: "in/prices out/sales out/stock",
		},
		"a higher revision": {
			lost: changes{stop("sales")}, had: "in/prices",
			before: changes{send("alarms"), {Options: replace}}, has: "in/prices,replace out/alarms", differs: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				s := mustBackUpShop(t, "8760h")
				for _, change := range c.lost {
					s.set(change)
				}
				s.awaitSpools(c.had)
				s.mustRestore()
				for _, change := range c.before {
					s.set(change)
				}
				s.site = s.mustStartSite(s.siteDir)
				for _, change := range c.after {
					s.awaitDifference()
					s.set(change)
				}
				want := cmp.Or(c.has, c.had)
				if s.awaitSpools(want); c.differs {
					s.awaitDifference()
					if index := s.Table().Index; len(s.mustAdopt(true)) != 1 || s.Table().Index != index || s.spools() != want {
						t.Errorf("before the adoption, the site has %s", s.spools())
					}
					s.mustAdopt(false)
				}
				if s.awaitOK(); s.spools() != want || len(s.mustAdopt(true)) > 0 {
					t.Errorf("the site has %s, and these changes are left: %+v", s.spools(), s.mustAdopt(true))
				}
			})
		})
	}
}

// The member limits a site that has ever lost a right to its grant, so the site's files must wait for the adoption.
func TestFilesAndRenewalsOutlastADifferenceOfRights(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		s := mustBackUpShop(t, "2m")
		s.set(httpapi.SiteChange{StopSend: []string{"sales"}})
		s.mustSave()
		s.set(httpapi.SiteChange{Send: []string{"alarms"}})
		s.awaitSpools("in/prices out/alarms")
		s.mustRestore()
		nodetest.MustWrite(t, filepath.Join(s.siteDir, "out", "alarms", "fire.csv"), "1")
		s.site = s.mustStartSite(s.siteDir)
		time.Sleep(3 * time.Minute)
		if s.awaitDifference(); s.spools() != "in/prices out/alarms" {
			t.Errorf("after its renewals, the site has %s", s.spools())
		}
		s.mustAdopt(false)
		awaitFile(t, s.site, filepath.Join(s.dir, "in2", "fire.csv"), "1")
		s.awaitOK()
	})
}

func TestEarlierTokenGainsNothingFromAnAdoption(t *testing.T) {
	t.Parallel()
	for name, hasBackup := range map[string]bool{"with a backup": true, "without a backup": false} {
		simnet.Run(t, name, func(t *testing.T) {
			s := mustBackUpShop(t, "8760h")
			for _, cluster := range []string{"a", "b", "alarms"} {
				s.set(httpapi.SiteChange{Send: []string{cluster}})
			}
			s.awaitSpools("in/prices out/a out/alarms out/b out/sales")
			earlier := s.renewedToken()
			time.Sleep(2 * time.Second)
			s.set(httpapi.SiteChange{StopSend: []string{"alarms", "b"}})
			s.awaitSpools("in/prices out/a out/sales")
			if hasBackup {
				s.mustRestore()
			} else {
				s.mustLoseHub()
			}
			s.site = s.mustStartSite(s.siteDir)
			nodetest.Eventually(t, "the advice to adopt", func() (bool, string) {
				return strings.Contains(s.Status().Remedy, "sites adopt"), fmt.Sprint(s.Status())
			})
			s.mustAdopt(false)
			s.awaitOK()
			if status := s.statusWith(earlier, "alarms"); status != http.StatusForbidden {
				t.Errorf("an earlier token with a higher revision gets %d", status)
			}

			s.must(s.site.Close())
			nodetest.MustWrite(t, filepath.Join(s.siteDir, "data", config.RenewedTokenFile), earlier)
			s.site = s.mustStartSite(s.siteDir)
			s.awaitSpools("in/prices out/a out/sales")
			s.awaitOK()
		})
	}
}

func TestAnyMemberAdoptsTheRightsOfASiteThatIsOff(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		first, other := w.members[0], w.members[2]
		issued, err := first.adminClient().NewToken(t.Context(), httpapi.TokenRequest{Site: "shop", Valid: "720h", Scopes: []string{"collect:shop"}})
		w.must(err)
		newer := keyring.Token{ID: issued.ID, Holder: "shop", Revision: 1, Scopes: []string{"collect:shop", "send:n3"}, Made: issued.Made, Expires: issued.Expires}
		shop := w.add("shop", first.access.Guard().Ring().SignAgain(newer, keyring.KeyID{}), fmt.Sprintf(worldSite, "shop", `"https://n1:10088"`))
		for _, m := range w.members {
			nodetest.Eventually(t, "the advice of "+m.name, func() (bool, string) {
				return strings.Contains(m.Status().Remedy, "sites adopt"), fmt.Sprint(m.Status())
			})
		}
		shop.stop()
		_, err = other.adminClient().AdoptSites(t.Context(), httpapi.SiteAdoption{})
		w.must(err)
		if grant, _ := other.Table().Grant(issued.ID); !slices.Equal(grant.Scopes, newer.Scopes) {
			t.Errorf("the grant is %+v", grant)
		}
		shop.start()
		shop.send(other, "up")
		other.await("up")
		w.awaitOK(append(w.members, shop)...)
	})
}

func TestSiteRemembersARevocationThatARestoreHasLost(t *testing.T) {
	tier.Quick(t, "Security")
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		s := mustBackUpShop(t, "8760h")
		invite := func(name string) httpapi.Token {
			return s.mustInvite(httpapi.TokenRequest{Site: name, Scopes: []string{"send:prices"}, Valid: "8760h"})
		}
		stolen := invite("stolen")
		s.mustSave()
		later, unrecorded := invite("later"), invite("unrecorded")
		for _, id := range []string{stolen.ID, later.ID} {
			s.must(s.admin.RevokeToken(t.Context(), id))
		}
		nodetest.Eventually(t, "the revocations at the site", func() (bool, string) { return len(s.site.Table().Revoked) == 2, "" })
		s.mustRestore()
		s.site = s.mustStartSite(s.siteDir)
		awaitRemedy := func(command string) {
			t.Helper()
			nodetest.Eventually(t, command, func() (bool, string) { return strings.Contains(s.Status().Remedy, command), fmt.Sprint(s.Status()) })
		}
		awaitRemedy("token revoke " + stolen.ID)
		if s.Table().IsRevoked(stolen.ID) {
			t.Error("a site has revoked another one")
		}

		// The member forwards the thief's connections, and the site rejects them.
		dir := s.mustPrepareSite(stolen.Text, "")
		thief := s.mustStartSite(dir)
		mustDrop(t, dir, "prices.csv", "0")
		nodetest.Eventually(t, "the rejection", func() (bool, string) {
			return thief.Status().Status != httpapi.StatusOK && thief.Status().Source == "queue", fmt.Sprint(thief.Status())
		})
		time.Sleep(20 * time.Second)
		s.awaitListedRemedy("stolen", "token revoke "+stolen.ID)
		if _, err := os.Stat(filepath.Join(s.siteDir, "in", "prices", "prices.csv")); err == nil {
			t.Error("the site has accepted a file with a revoked token")
		}

		s.must(s.admin.RevokeToken(t.Context(), stolen.ID))
		s.mustStartSite(s.mustPrepareSite(later.Text, ""))
		awaitRemedy("sites adopt --revoke " + later.ID)
		s.awaitListedRemedy("later", "if you had revoked "+later.ID)
		s.mustStartSite(s.mustPrepareSite(unrecorded.Text, ""))
		s.awaitListedRemedy("unrecorded", "sites adopt")
		_, err := s.admin.AdoptSites(t.Context(), httpapi.SiteAdoption{Revoke: []string{later.ID}})
		s.must(err)
		nodetest.Eventually(t, "no lost revocation", func() (bool, string) {
			return !strings.Contains(s.Status().Remedy, "if you had revoked") && len(s.site.access.UnlistedRevocations()) == 0, fmt.Sprint(s.Status())
		})
	})
}
