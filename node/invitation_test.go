package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// invite returns the token of an invitation, with which a site sends to every cluster and collects for one.
func (r *resident) invite(site, cluster, valid string) httpapi.Token {
	r.world.t.Helper()
	req := httpapi.TokenRequest{Site: site, Valid: valid, Scopes: []string{"send:*", "collect:" + cluster}, Reserve: true}
	token, err := r.adminClient().NewToken(r.world.t.Context(), req)
	r.world.must(err)
	return token
}

// join starts a machine that uses one server, and collects for a cluster.
func (w *world) join(host, token, cluster string, server *resident) *resident {
	w.t.Helper()
	settings := fmt.Sprintf(worldSite, host, fmt.Sprintf(`"https://%s:%s"`, server.name, httpapi.DefaultPort))
	return w.add(host, token, strings.Replace(settings, "cluster: "+host, "cluster: "+cluster, 1))
}

func (r *resident) collectorsOf(cluster string) []fsm.Collector {
	return r.Table().Clusters[fsm.ClusterName(cluster)].Collectors
}

// awaitStatus waits until the reason or the remedy of a problem contains each of the texts.
func (r *resident) awaitStatus(texts ...string) {
	r.world.t.Helper()
	nodetest.Eventually(r.world.t, r.name+" reports "+texts[0], func() (bool, string) {
		var all string
		for _, issue := range r.reporter.Sampler().Latest().Issues {
			all += fmt.Sprintln(issue.Code, issue.Reason, issue.Remedy)
		}
		return !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(all, text) }), all
	})
}

func (r *resident) awaitArrival(name string) {
	r.world.t.Helper()
	awaitFile(r.world.t, r.Node, filepath.Join(r.dir, "in", name), name)
}

func (r *resident) wantNoArrival(name string) {
	r.world.t.Helper()
	if _, err := os.Stat(filepath.Join(r.dir, "in", name)); err == nil {
		r.world.t.Errorf("%s has received %s", r.name, name)
	}
}

func (r *resident) drop(name string) { mustDrop(r.world.t, r.dir, name, name) }

func TestUsedInvitationAdmitsNoSecondMachine(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		token := w.members[0].invite("shop", "payroll", "720h").Text
		shop := w.join("shop", token, "payroll", w.members[1])
		w.awaitOK(shop)
		shop.stop()
		for _, m := range w.members {
			m.stop()
		}
		for _, m := range w.members {
			m.start()
		}
		w.awaitLeader(w.members...)

		var others []*resident
		for _, m := range w.members {
			other := w.join("other-"+m.name, token, "payroll", m)
			other.drop(m.name + ".forged")
			other.awaitStatus("another machine has already used the invitation for shop", "invite shop --replace")
			others = append(others, other)
		}
		w.members[0].drop("payroll.february")
		time.Sleep(time.Minute)
		for i, other := range others {
			other.wantNoArrival("payroll.february")
			w.members[i].wantEmptyInbox()
			var logged []int // by each member, because a site also tries the members that it learns of
			for _, m := range w.members {
				logged = append(logged, m.logged.Count(other.Status().NodeID+` err="403`)+m.logged.Count(`reason="another machine`))
			}
			if slices.Max(logged) != 1 {
				t.Errorf("the members have logged the refusal of %s %v times", other.name, logged)
			}
		}

		shop.start()
		shop.awaitArrival("payroll.february")
		shop.send(w.members[0], "own")
		w.members[0].await("own")
	})
}

func TestOneOfSeveralMachinesWinsAnInvitation(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		token := w.members[0].invite("shop", "payroll", "720h").Text
		var machines []*resident
		for _, m := range w.members {
			machines = append(machines, w.join("at-"+m.name, token, "payroll", m))
		}
		time.Sleep(time.Minute)
		admitted := slices.DeleteFunc(machines, func(r *resident) bool { return r.access.CertificateErr() != nil })
		if inboxes := w.members[0].collectorsOf("payroll"); len(admitted) != 1 || len(inboxes) != 1 {
			t.Errorf("%d machines were admitted, and the inboxes are %+v", len(admitted), inboxes)
		}
	})
}

// The grant of a site that has joined under version 0.12.0 has no device.
func TestSiteThatJoinedEarlierIsProtectedWhileItIsOff(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		hub := w.members[0]
		records, err := hub.network.Records()
		w.must(err)
		token := keyring.Token{Holder: "shop", Scopes: []string{"send:*", "collect:shop"}, Made: time.Now(), Expires: time.Now().Add(time.Hour)}
		text := hub.access.Guard().Ring().Sign(&token, keyring.KeyID{})
		w.must(records.PutToken(t.Context(), httpapi.Token{ID: token.ID, Scopes: token.Scopes, Made: token.Made, Expires: token.Expires}))
		shop := w.join("shop", text, "shop", hub)
		w.awaitOK(shop)
		shop.stop()
		w.must(records.PutGrants(t.Context(), []fsm.Grant{{Token: token.ID, Site: "shop", Scopes: token.Scopes, ExpiresMS: token.Expires.UnixMilli()}}))
		time.Sleep(5 * time.Second)

		other := w.join("other", text, "shop", hub)
		other.send(hub, "forged")
		other.awaitStatus("invite shop --replace")
		time.Sleep(time.Minute)
		hub.wantEmptyInbox()
		shop.start()
		shop.send(hub, "own")
		hub.await("own")
	})
}

func TestSiteWithoutItsDataDirectoryReturnsByItself(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		hub := w.members[0]
		shop := w.addSite("shop")
		for i := range 5 { // more often than the list of sites has records for one token
			shop.stop()
			w.must(os.RemoveAll(filepath.Join(shop.dir, "data")))
			label := fmt.Sprint("after-", i)
			hub.send(shop, label)
			shop.send(hub, label)
			shop.start()
			shop.await(label)
			hub.await(label)
			nodetest.Eventually(t, "one site", func() (bool, string) {
				sites := hub.network.Sites()
				return len(sites) == 1 && sites[0].NodeID == shop.Status().NodeID && sites[0].Status == httpapi.StatusOK, fmt.Sprintf("%+v", sites)
			})
		}
		w.awaitOK(hub, shop)
	})
}

func TestCopyWithTheSameFingerprintDisplacesNoRunningSite(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		shop := w.addSite("shop")
		settings := strings.Replace(fmt.Sprintf(worldSite, "shop", `"https://hub:10088"`), "secret", filepath.Join(shop.dir, "secret"), 1)
		w.add("copy", "", settings).awaitStatus("another node is still connected")
		w.members[0].send(shop, "own")
		shop.await("own")
	})
}

func TestOnlyTheFirstNodeUsesUpAnInvitation(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		hub := w.members[0]
		token := hub.invite("shop", "shop", "720h").Text
		command := w.tokenClient(token, nil)
		node := w.tokenClient(token, httpapi.NewRun())
		own := keyring.NewClientKey().Public()
		other := keyring.NewClientKey().Public()
		for _, step := range []struct {
			name string
			from *httpapi.Client
			req  httpapi.CertificateRequest
			want error
		}{
			{"malformed public key", node, httpapi.CertificateRequest{Key: []byte("x")}, httpapi.ErrInvalid},
			{"dry run", command, httpapi.CertificateRequest{DryRun: true}, nil},
			{"command before the first use", command, httpapi.CertificateRequest{Key: other}, nil},
			{"first machine", node, httpapi.CertificateRequest{Key: own, Fingerprint: "own"}, nil},
			{"its dry run", command, httpapi.CertificateRequest{DryRun: true, Node: keyring.IDOf(own)}, nil},
			{"its command", command, httpapi.CertificateRequest{Key: other, Fingerprint: "own"}, nil},
			{"its public key from elsewhere", node, httpapi.CertificateRequest{Key: own, Fingerprint: "other"}, nil},
			{"second machine", node, httpapi.CertificateRequest{Key: other, Fingerprint: "other"}, httpapi.ErrForbidden},
			{"second machine of version 0.12.0", node, httpapi.CertificateRequest{Key: other}, httpapi.ErrForbidden},
			{"dry run of a second machine", command, httpapi.CertificateRequest{DryRun: true}, httpapi.ErrForbidden},
			{"command of a second machine", command, httpapi.CertificateRequest{Key: other}, httpapi.ErrForbidden},
		} {
			if err := step.from.Certify(t.Context(), step.req, new(access.Certified)); !errors.Is(err, step.want) {
				t.Errorf("%s: got %v, want %v", step.name, err, step.want)
			}
		}
	})
}

func TestInvitedSiteGetsTheFilesFromBeforeItsJoin(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		hub := w.members[0]
		office := w.addSite("office")
		var tokens []string
		for i, m := range w.members {
			tokens = append(tokens, m.invite(fmt.Sprint("shop-", i), "offers", "720h").Text)
		}
		first := w.join("shop-0", tokens[0], "offers", hub)
		w.awaitOK(first)
		hub.drop("offers.recall")
		office.drop("offers.memo")
		first.awaitArrival("offers.recall")
		first.awaitArrival("offers.memo")
		for _, sender := range []*resident{hub, office} {
			sender.awaitStatus("shop-1 is invited", "sites revoke shop-1")
		}
		others, _ := hub.network.Others()
		for _, other := range others {
			if other.KnownBy != "" { // the history would count as incomplete without its response
				t.Errorf("the hub would query %s, which has not joined", other.Name)
			}
		}

		replaced, err := hub.adminClient().ReplaceSite(t.Context(), "shop-2", httpapi.SiteReplacement{})
		w.must(err)
		time.Sleep(2 * time.Minute)
		for i, token := range []string{tokens[1], replaced.Token.Text} {
			late := w.join(fmt.Sprint("shop-", i+1), token, "offers", hub)
			late.awaitArrival("offers.recall")
			late.awaitArrival("offers.memo")
		}
		hub.awaitEmptyOutbox()
		office.awaitEmptyOutbox()
		if inboxes := hub.collectorsOf("offers"); len(inboxes) != 3 {
			t.Errorf("the cluster has the inboxes %+v", inboxes)
		}
	})
}

func TestRevokedInvitationReleasesItsQueue(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		hub := w.members[0]
		office := w.addSite("office")
		shop := w.join("shop", hub.invite("shop", "offers", "720h").Text, "offers", hub)
		hub.invite("never", "offers", "720h")
		w.awaitOK(shop)
		time.Sleep(time.Second)
		for _, sender := range []*resident{hub, office} {
			sender.drop("offers." + sender.name)
			shop.awaitArrival("offers." + sender.name)
		}
		office.stop()
		_, err := hub.adminClient().RevokeSites(t.Context(), httpapi.SiteRevocation{Sites: []string{"never"}})
		w.must(err)
		hub.awaitEmptyOutbox()
		office.start()
		office.awaitEmptyOutbox()
		w.awaitOK(hub, office)
	})
}

func TestRevokedInvitationKeepsTheOnlyCopyForTheNext(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		hub := w.members[0]
		token := hub.invite("shop", "shop", "720h")
		hub.drop("shop.only")
		hub.awaitStatus("shop is invited")
		w.must(hub.adminClient().RevokeToken(t.Context(), token.ID))
		time.Sleep(3 * time.Minute)
		hub.awaitStatus(string(spool.CodeStranded), "the files are kept")
		w.join("shop", hub.invite("shop", "shop", "720h").Text, "shop", hub).awaitArrival("shop.only")
	})
}

func TestOnlyModeAllHasReservations(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		hub := w.members[0]
		for name, spec := range map[string]httpapi.ClusterSpec{"one": {Mode: fsm.ModeOne}, "key": {Mode: fsm.ModeKey, Key: "."}} {
			w.must(hub.network.PutCluster(t.Context(), name, spec))
			if reserved := hub.invite("for-"+name, name, "720h").Reserved; len(reserved) > 0 {
				t.Errorf("mode %s: reserved %v", name, reserved)
			}
		}
		_, err := hub.adminClient().SetSites(t.Context(), httpapi.SiteChange{Sites: []string{"for-one"}, Collect: []string{"later"}})
		w.must(err)
		if len(hub.collectorsOf("later")) != 1 {
			t.Fatal("a cluster that was added to an unused invitation has no reservation")
		}
		w.must(hub.network.PutCluster(t.Context(), "later", httpapi.ClusterSpec{Mode: fsm.ModeOne}))
		nodetest.Eventually(t, "the end of the reservation", func() (bool, string) {
			return len(hub.collectorsOf("later")) == 0, fmt.Sprint(hub.collectorsOf("later"))
		})
	})
}

func TestExpiredInvitationKeepsItsQueueAndWarns(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		hub := w.members[0]
		hub.invite("shop", "shop", "1m")
		hub.drop("shop.late")
		time.Sleep(2 * time.Minute)
		hub.awaitStatus("its invitation has expired unused", "invite shop --replace", "sites revoke shop")
		replaced, err := hub.adminClient().ReplaceSite(t.Context(), "shop", httpapi.SiteReplacement{})
		w.must(err)
		w.join("shop", replaced.Token.Text, "shop", hub).awaitArrival("shop.late")
		w.awaitOK(hub)
	})
}

// tokenClient returns a client of the first member for a program that has only a token. run is nil for a command.
func (w *world) tokenClient(token string, run *httpapi.Run) *httpapi.Client {
	identity, _, err := keyring.FromToken(token)
	w.must(err)
	guard := keyring.NewGuard(identity, keyring.Rules{}, nil, slog.New(slog.DiscardHandler))
	client, err := httpapi.NewPeerClient(httpapi.Access{
		Run:   run,
		From:  w.Host("program").Machine(),
		Token: func(string) string { return token },
		Secure: func(ctx context.Context, address string, dial httpapi.Dial) (net.Conn, error) {
			return guard.DialMember(ctx, address, func(ctx context.Context) (net.Conn, error) { return dial(ctx, address) })
		},
	}, w.members[0].name)
	w.must(err)
	w.t.Cleanup(client.Close)
	return client
}
