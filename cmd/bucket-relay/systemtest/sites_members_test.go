//go:build linux

package systemtest

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// reloadWith reloads the node with a further top-level setting, which lasts until the next call or start.
func (n *node) reloadWith(format string, args ...any) {
	n.w.t.Helper()
	path := n.writeConfig()
	n.w.writeFile(path, mustRead(n.w.t, path)+fmt.Sprintf(format, args...)+"\n")
	n.mustChange("reload")
}

// Every site has only n1 in its file, and only the sites "current" and "old" can use another member.
func TestReleasedAndRestrictedSitesLoseTheirMember(t *testing.T) {
	binaries := map[string]string{"old": previousBinary(t)}
	t.Parallel()
	w := newWorld(t)
	_, members, out, ins := startClosedTrio(w)
	var cutOffs atomic.Int32
	webhook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // a truncated message does not count
		cutOffs.Add(int32(strings.Count(string(body), `"status":"stuck","kind":"fleet"`)))
	}))
	t.Cleanup(webhook.Close)
	proxy, _ := startConnectProxy(t, strings.TrimPrefix(members[0].admin, "http://"))
	sites := map[string]*node{}
	for name, options := range map[string][]string{"current": nil, "old": nil, "fixed": {"fixed_servers: true"}, "proxied": {"proxy: " + proxy}} {
		site := w.site(name, members[0].invitedToken(name, "--send", "c", "--collect", "c"), members[:1], w.outbox(name, "c"), w.netInbox(name, "c"))
		site.bin, site.net.options = binaries[name], append(site.net.options, options...)
		site.start()
		sites[name], ins = site, append(ins, site.inboxes[0])
	}
	members[0].awaitListed("c1", "c2", "current", "fixed", "old", "proxied")
	members[0].awaitNoReservation()
	mustRelay(t, out, ins, 3)
	sites["old"].awaitCollectors("c1", "c2", "current", "fixed", "old", "proxied")
	mustRelay(t, sites["old"].outboxes[0], ins, 3)
	notes := []string{`fixed: depends on n1 alone: opted out`, `proxied: depends on n1 alone: has .* but cannot connect`}
	members[1].awaitMatch("sites", append(notes, `3 of 4 sites have`)...)
	members[2].awaitMatch("health", append(notes, `can lose 1 more node, but 2 sites depend on one member`)...)

	for _, n := range members[1:] {
		n.reloadWith("notify: [ { url: %q } ]", webhook.URL)
	}
	members[0].kill()
	for _, n := range members[1:] {
		n.awaitMatch("status --check", `CRITICAL.* 2 sites are cut off .*: all used the member n1, which is not running`)
	}
	for _, name := range []string{"current", "old"} {
		members[1].awaitSite(name, "in contact", func(s httpapi.Site) bool { return !s.Silent && s.Redundancy.Cause == "" })
	}
	nodetest.Within(t, waitLimit, "one notification", func() (bool, string) { return cutOffs.Load() == 1, fmt.Sprint(cutOffs.Load()) })
	_, token := members[1].newToken("--admin")
	_, page := members[1].requestWithToken(members[1].httpsClient(), token, http.MethodGet, members[1].https("/page/network.json"), "")
	if strings.Count(page, "Sites cannot reach the centre") != 1 || strings.Contains(page, "Node n2 is stuck") {
		t.Errorf("want one problem on the page: %s", page)
	}
	members[0].start()
	members[1].awaitMatch("status --check", `\bOK\b`)
}

// awaitNoReservation waits until the leader has ended the reservations of sites whose inboxes have an id of their own.
// A file that is sent earlier also enters the reservation's queue.
func (n *node) awaitNoReservation() {
	n.w.t.Helper()
	pollCommand(n.w.t, n.name+" to list no reservation", func() (bool, string) {
		text, err := n.cliCommand("collectors", "--json").Output()
		var table httpapi.Clusters
		if err := errors.Join(err, json.Unmarshal(text, &table)); err != nil {
			return false, err.Error()
		}
		for _, cluster := range table.Clusters {
			if slices.ContainsFunc(cluster.Collectors, httpapi.ClusterCollector.IsReservation) {
				return false, string(text)
			}
		}
		return true, ""
	})
}

func TestHubMovesToAnotherPortWithoutALogin(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	hub := w.member("hub", w.netInbox("centre", "up"), w.outbox("down", "down"))
	withKey(w.networkKey("key"), hub)
	hub.startReady()
	shop := w.site("shop", hub.invitedToken("shop", "--send", "up", "--collect", "down"), []*node{hub}, w.outbox("up", "up"), w.netInbox("till", "down"))
	shop.startReady()
	next := fmt.Sprintf("%s:%d", hub.net.ip, freePort(t))
	hub.reloadWith("site_addresses: [%q, %q]", next, hub.https(""))
	hub.awaitMatch("sites", "1 of 1 sites have the members' addresses: https://"+next)
	hub.awaitOutput([]string{"invite", "another", "--send", "up"}, "through https://"+next)

	shop.kill()
	hub.stop()
	hub.admin = "http://" + next
	startAll(hub, shop)
	mustRelay(t, shop.outboxes[0], hub.inboxes, 3)
	mustRelay(t, hub.outboxes[0], shop.inboxes, 3)
}

// The site talks only to n1, so the setting of n3 must pass between the members.
func TestSiteLearnsThePublicNameOfAnotherMemberAndRejectsAStranger(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	key, members, _, _ := startClosedTrio(w)
	stranger := w.member("stranger")
	withKey(w.networkKey("another-key"), stranger)
	stranger.startReady()
	for _, n := range members[1:] {
		n.reloadWith("site_addresses: [%q]", stranger.https(""))
	}
	shop := w.site("shop", w.siteToken(key, "shop", "send:c"), members[:1])
	shop.startReady()
	members[0].awaitMatch("sites", `(?m)^shop .* ok$`, "shop: depends on n1 alone: has "+stranger.https("")+" but cannot connect")

	for _, n := range members[1:] {
		n.reloadWith("")
	}
	members[0].awaitSite("shop", "redundant", func(s httpapi.Site) bool { return s.Redundancy.Cause == "" })
	members[2].mustChange("leave")
	nodetest.Within(t, waitLimit, "the site to forget n3", func() (bool, string) {
		stored := mustRead(t, filepath.Join(shop.dataDir(), "servers.json"))
		return strings.Contains(stored, members[1].https("")) && !strings.Contains(stored, members[2].https("")), stored
	})
	shop.reloadWith("managed: false")
	members[0].awaitMatch("sites", "shop: depends on n1 alone: opted out")
	shop.awaitTunnels(1)
}
