package systemtest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// awaitSite waits until a member lists a site in a state that ok accepts.
func (n *node) awaitSite(name, state string, ok func(httpapi.Site) bool) (site httpapi.Site) {
	n.w.t.Helper()
	pollCommand(n.w.t, fmt.Sprintf("%s to list %s as %s", n.name, name, state), func() (bool, string) {
		sites, text := n.sites()
		i := slices.IndexFunc(sites, func(s httpapi.Site) bool { return s.Name == name })
		if i >= 0 {
			site = sites[i]
		}
		return i >= 0 && ok(site), text
	})
	return site
}

func isOK(s httpapi.Site) bool     { return s.Status == httpapi.StatusOK }
func isSilent(s httpapi.Site) bool { return s.Silent }

// sites returns a member's sites, or nil if the member does not respond, and the command's output.
func (n *node) sites() ([]httpapi.Site, string) {
	text, _ := n.cli("sites", "--json")
	var list httpapi.SiteList
	_ = json.Unmarshal([]byte(text), &list) // the text is then an error message
	return list.Sites, text
}

// awaitMatch waits until the output of a command matches all patterns.
func (n *node) awaitMatch(command string, patterns ...string) {
	n.w.t.Helper()
	pollCommand(n.w.t, fmt.Sprintf("%q at %s to match %q", command, n.name, patterns), func() (bool, string) {
		text, _ := n.cli(strings.Fields(command)...)
		return !slices.ContainsFunc(patterns, func(p string) bool { return !regexp.MustCompile(p).MatchString(text) }), text
	})
}

// siteToken signs a token that names a site, and returns the path of the token file.
func (w *world) siteToken(key, site string, scopes ...string) (path string) {
	w.t.Helper()
	text, err := os.ReadFile(key)
	if err != nil {
		w.t.Fatal(err)
	}
	ring, err := keyring.ParseRing(string(text))
	if err != nil {
		w.t.Fatal(err)
	}
	path = filepath.Join(w.dir, "token-"+site)
	w.writeFile(path, ring.Sign(&keyring.Token{Holder: site, Scopes: scopes, Made: time.Now(), Expires: time.Now().Add(48 * time.Hour)}, keyring.KeyID{}))
	return path
}

// The van uses only n1, and the test queries the other members.
func TestSitesAreVisibleUntilTheyAreRemoved(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	key, nodes, _, ins := startClosedTrio(w)
	good, bad := w.outbox("good", "c"), w.outbox("bad", "forbidden")
	van := w.closedClient("raspberrypi", w.siteToken(key, "van", "send:c"), nodes[:1], good, bad)
	shop := w.closedClient("shop", w.siteToken(key, "shop", "collect:shop"), nodes[:1], w.netInbox("till", "shop"))
	impostor := w.closedClient("van", w.token(key, "send:c"), nodes[:1])
	van.net.options = append(van.net.options, "fixed_servers: true")
	startAll(van, shop, impostor)
	van.awaitCollectors("c1", "c2")
	w.writeFile(filepath.Join(good.dir, "route.json"), "{}")
	w.writeFile(filepath.Join(bad.dir, "lost.json"), "{}")
	nodetest.Within(t, waitLimit, "the file", func() (bool, string) { return len(listFiles(t, ins[0].dir)) > 0, van.tail() })

	site := nodes[1].awaitSite("van", "stuck with one file", func(s httpapi.Site) bool { return s.Status == httpapi.StatusStuck && s.Backlog == 1 })
	if site.NodeID != van.status().NodeID || !site.Verified || site.Version != projectVersion(t) || site.Oldest == nil || site.TokenExpires == nil ||
		site.Server != "n1" || !strings.Contains(site.Reason, "forbidden") || site.Remedy == "" {
		t.Errorf("the site is %+v", site)
	}
	nodes[1].awaitMatch("members", `(?m)^van +\S+ +\S+ +\S+ +- +1 +\S+ +0 +\S+ +\S+ +stuck: `, `(?m)^shop .* ok$`, `(?m)^van~[0-9a-f]{8} `)
	nodes[2].awaitMatch("collectors", `(?m)^shop +shop +\S+ +shop +active`)
	nodes[2].awaitMatch("spools --all", `node van +site, version .*; stuck`, `outbox bad +1 `, `node shop +site`)
	nodes[1].awaitMatch("sites --problems", `(?m)^van~[0-9a-f]{8} `)
	nodes[2].awaitMatch("trace route.json", `, from van\n`)
	if text, err := nodes[1].cli("sites", "rm", "nobody"); err == nil || !strings.Contains(text, `no site "nobody"`) {
		t.Errorf("removing an unknown site: %v\n%s", err, text)
	}

	impostor.mustChange("leave")
	shop.kill()
	nodes[2].awaitMatch("collectors", `(?m)^shop +shop .* absent for`)
	for _, n := range nodes {
		n.awaitSite("shop", "silent", isSilent)
	}
	for _, n := range nodes {
		n.stop()
	}
	startAll(nodes...)
	restarted := time.Now()
	nodes[1].awaitSite("shop", "silent", isSilent)
	nodes[1].awaitSite("van", "back", func(s httpapi.Site) bool { return s.LastContact.After(restarted) })
	nodes[1].awaitMatch("collectors", `(?m)^shop +shop .* absent for`)

	if text, _ := nodes[1].mustChange("sites", "rm", "shop"); !strings.Contains(text, "token revoke") {
		t.Errorf("the removal does not mention the token: %s", text)
	}
	pollCommand(t, "only the van to remain", func() (bool, string) {
		sites, text := nodes[2].sites()
		collectors, _ := nodes[2].cli("collectors")
		return len(sites) == 1 && sites[0].Name == "van" && !strings.Contains(collectors, "shop"), text + collectors
	})
}

// The shop has a collector, and the van only sends. Each has delivered one file and has a backlog of three.
func TestCommandsShowAllFiguresOfASite(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	hub := w.member("hub", w.netInbox("centre", "c"))
	withKey(w.networkKey("key"), hub)
	hub.startReady()
	for name, inboxes := range map[string][]any{"shop": {w.netInbox("till", "tills")}, "van": nil} {
		id, token := hub.recordedToken("--site", name, "--send", "c", "--collect", "tills", "--expires", "100h")
		good, bad := w.outbox(name+"-good", "c"), w.outbox(name+"-bad", "forbidden")
		site := w.site(name+"-host", token, []*node{hub}, append(inboxes, good, bad)...)
		site.startReady()
		site.awaitCollector("centre")
		newProducer(t, good.dir, newSamples(1)).rename(name+".json", []byte("{}"))
		newProducer(t, bad.dir, newSamples(1)).drop(3)
		good.awaitEmpty(waitLimit)
		hub.awaitMatch("token ls", `(?m)^`+id+` .* `+name+`$`)
	}
	version := hub.awaitSite("van", "reported", func(s httpapi.Site) bool { return s.Version != "" }).Version

	const age = `(\d+m)?\d+[ms]`
	row := `(?m)^NAME +` + regexp.QuoteMeta(version) + ` +` + age + ` +` + age + ` +- +3 +` + age + ` +0 +4d[34]h +\S+ +stuck: `
	line := `site, version ` + regexp.QuoteMeta(version) + `, last contact ` + age + ` ago, backlog 3, oldest ` + age + `, token expires in 4d[34]h; stuck: `
	for _, c := range []struct{ site, command, pattern string }{
		{"shop", "members", row},
		{"van", "members", row},
		{"shop", "collectors", `(?m)^tills on shop +tills +\S+ +NAME +active; ` + line},
		{"van", "collectors", row},
		{"shop", "spools --all", `(?m)^node NAME +` + line},
		{"van", "spools --all", `(?m)^node NAME +` + line},
		{"shop", "trace shop.json", row},
		{"van", "trace van.json", row},
	} {
		hub.awaitMatch(c.command, strings.Replace(c.pattern, "NAME", c.site, 1))
		pollCommand(t, "the figures of "+c.site+" in the JSON of "+c.command, func() (bool, string) {
			text, _ := hub.cli(append(strings.Fields(c.command), "--json")...)
			return slices.ContainsFunc(sitesIn(text), func(s httpapi.Site) bool {
				return s.Name == c.site && s.Version == version && !s.LastContact.IsZero() && s.Backlog == 3 && s.Oldest != nil &&
					s.Status == httpapi.StatusStuck && s.TokenExpires != nil
			}), text
		})
	}
	hub.awaitMatch("collectors --json", `"node_name": "shop"`)
	if text, _ := hub.cli("trace", "van.json"); strings.Contains(text, "shop") {
		t.Errorf("the trace lists a site that it does not involve:\n%s", text)
	}
}

// sitesIn returns the sites in the JSON output of a command, or nil if the command has failed.
func sitesIn(text string) []httpapi.Site {
	var document struct {
		Sites []httpapi.Site
		Nodes []struct{ Site httpapi.Site }
	}
	_ = json.NewDecoder(strings.NewReader(text)).Decode(&document) // standard error may follow
	for _, n := range document.Nodes {
		document.Sites = append(document.Sites, n.Site)
	}
	return document.Sites
}

// raftWrites returns the index of the last command that a member of an open network has applied.
func (n *node) raftWrites() string {
	_, metrics := n.httpGet("/metrics")
	return regexp.MustCompile(`\nrelay_network_raft_applied_index \S+`).FindString(metrics)
}

// awaitHeartbeats waits until a member has learned of count further contacts of a site.
func (n *node) awaitHeartbeats(site string, count int) {
	n.w.t.Helper()
	var last time.Time
	for range count + 1 {
		last = n.awaitSite(site, "in contact again", func(s httpapi.Site) bool { return s.LastContact.Sub(last) > 500*time.Millisecond }).LastContact
	}
}

// awaitHeartbeatsWithoutRaft waits for a period, longer than three heartbeats, in which raft applies
// nothing and the site's collector is present at its end. An election may spoil some periods.
func (n *node) awaitHeartbeatsWithoutRaft(site, collector string) {
	n.w.t.Helper()
	nodetest.Within(n.w.t, waitLimit, "heartbeats without a raft write", func() (bool, string) {
		before := n.raftWrites()
		n.awaitHeartbeats(site, 4)
		c, listed := n.collector(collector)
		after := n.raftWrites()
		return before != "" && after == before && listed && c.Absent == "", fmt.Sprintf("%s, then %s; %+v", before, after, c)
	})
}

func (n *node) awaitAbsent(collector string, absent bool) {
	n.w.t.Helper()
	nodetest.Within(n.w.t, waitLimit, fmt.Sprintf("%s to see %s with absent=%v", n.name, collector, absent), func() (bool, string) {
		c, listed := n.collector(collector)
		return listed && (c.Absent != "") == absent, fmt.Sprintf("%+v", c)
	})
}

func TestHeartbeatsOfSitesCauseNoRaftWrites(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	nodes, _, _ := newTrio(w)
	startAll(nodes...)
	leader := awaitLeader(t, nodes...)
	others := slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return n == leader })
	shop := w.client("shop", others[:1], w.netInbox("till", "shop"))
	shop.startReady()
	others[1].awaitHeartbeatsWithoutRaft("shop", "till")

	leader.kill()
	awaitLeader(t, others...)
	shop.kill()
	others[1].awaitAbsent("till", true)
	shop.startReady()
	others[1].awaitAbsent("till", false)
}

func TestSiteInContactIsRemovedOnlyByForce(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	home := w.member("home")
	bootstrapTogether(home)
	home.startReady()
	van := w.client("van", []*node{home})
	van.net.heartbeat = "5m"
	van.startReady()
	home.awaitSite("van", "ok", isOK)
	van.kill()
	if text, err := home.cli("sites", "rm", "van"); err == nil || !strings.Contains(text, "would return") {
		t.Errorf("removing a site that is not silent: %v\n%s", err, text)
	}
	home.awaitMatch("sites --problems", "no site has a problem")
	home.mustChange("sites", "rm", "--force", "van")
	home.awaitMatch("sites", "there are no sites")
}

// Members of both versions share the heartbeats of client nodes of both versions.
func TestReleasedNodesAgreeOnAbsentSites(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	nodes, _, _ := newTrio(w)
	old := nodes[2]
	old.bin = previousBinary(t)
	startAll(nodes...)
	current := w.client("current", nodes[:1], w.netInbox("current", "shop"))
	older := w.client("older", nodes[:1], w.netInbox("older", "shop"))
	older.bin = previousBinary(t)
	startAll(current, older)
	nodetest.Within(t, waitLimit, "the older member to see both collectors after several heartbeats", func() (bool, string) {
		nodes[1].awaitHeartbeats("current", 4)
		a, hasCurrent := old.collector("current")
		b, hasOlder := old.collector("older")
		return hasCurrent && hasOlder && a.Absent == "" && b.Absent == "", fmt.Sprintf("%+v %+v", a, b)
	})
	current.kill()
	old.awaitAbsent("current", true)

	old.stop()
	old.bin = ""
	old.startReady()
	old.awaitSite("current", "silent", isSilent)
	old.awaitHeartbeatsWithoutRaft("older", "older")
	older.kill()
	old.awaitAbsent("older", true)
}

// The heartbeat is longer than the test's limit.
func TestStuckSiteDoesNotWaitForItsHeartbeat(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	hub, key, out := w.member("hub"), w.networkKey("key"), w.outbox("out", "forbidden")
	withKey(key, hub)
	hub.startReady()
	van := w.closedClient("van", w.siteToken(key, "van", "send:c"), []*node{hub}, out)
	van.net.heartbeat = "5m"
	van.startReady()
	hub.awaitSite("van", "reported", func(s httpapi.Site) bool { return s.Version != "" })
	w.writeFile(filepath.Join(out.dir, "lost.json"), "{}")
	hub.awaitSite("van", "stuck", func(s httpapi.Site) bool { return s.Status == httpapi.StatusStuck })
}
