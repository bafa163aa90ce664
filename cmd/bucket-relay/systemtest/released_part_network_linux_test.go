package systemtest

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// This file has the parts that are about networks. Their tokens last for ten years. Write a part again when they expire.

// secret returns the path of a network key, token or invitation in the archive.
func (w *world) secret(name string) string { return filepath.Join(w.mkdir(releasedHubDir), name) }

// tokensPart has a closed network of one member and one client node, with the first format of tokens. The member's
// inbox has published a file with the idempotency key "before", which belongs to no token.
var tokensPart = part{
	name:     "tokens",
	releases: []release{"0.3.0"},
	write:    makeTokensPart,
	texts:    map[string][]string{"in-c1/before": {"hello"}, "data-far/node.json": {`"node_id"`}},
}

func (w *world) closedPair() (member, client *node) {
	member = w.member("n1", w.netInbox("c1", "c"))
	withKey(w.secret("key"), member)
	return member, w.closedClient("far", w.secret("far"), []*node{member}, w.outbox("far", "c"))
}

func makeTokensPart(w *world) {
	member, client := w.closedPair()
	member.bin, client.bin = previousBinary(w.t), previousBinary(w.t)
	w.writeFile(w.secret("key"), w.mustRunRelease("key", "new"))
	member.startReady()
	for _, name := range []string{"first", "second", "far"} {
		w.writeFile(w.secret(name), member.ownCommand("token", "new", "--send", "c", "--expires", "3650d"))
	}
	made := regexp.MustCompile(`"(id|token)": "(.*)"`).FindAllStringSubmatch(member.ownCommand("token", "new", "--read", "--expires", "3650d", "--json"), -1)
	for _, field := range made {
		w.writeFile(w.secret("revoked-"+field[1]), field[2])
	}
	member.ownCommand("token", "revoke", mustRead(w.t, w.secret("revoked-id")))
	client.startReady()
	member.wantPut("first", "before", http.StatusCreated)
	client.stop()
	member.stop()
}

// wantPut sends a file with a token of the archive to the collector c1. The idempotency key is the file's name.
func (n *node) wantPut(token, name string, want int) {
	t := n.w.t
	t.Helper()
	n.awaitListed("c1")
	listed, _ := n.cli("collectors")
	address := regexp.MustCompile(`127[.0-9]+:\d+`).FindString(listed)
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "https://"+address+"/"+name, strings.NewReader("hello"))
	if err != nil {
		t.Fatal(err)
	}
	req.Close = true
	req.SetBasicAuth("", strings.TrimSpace(mustRead(t, n.w.secret(token))))
	req.Header.Set("Idempotency-Key", name)
	resp, err := n.httpsClient().Do(req)
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	if resp.StatusCode != want {
		t.Errorf("idempotency key %s with the token %s: status %d, want %d", name, token, resp.StatusCode, want)
	}
}

// Each token has its own set of idempotency keys, but a stored key without an owner is recognized for all tokens.
func TestReleasedIdempotencyKeySurvivesTheUpgrade(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	tokensPart.forEach(t, func(_ *testing.T, w *world) {
		member, _ := w.closedPair()
		sum := sha256.Sum256([]byte("before"))
		w.editLedger(member.inboxes[0], append([]byte{'f'}, sum[:]...), func(row []byte) {
			const expiryOffset = 1 + 8 + sha256.Size // after the version, the size and the digest
			binary.BigEndian.PutUint64(row[expiryOffset:], uint64(time.Now().Add(time.Hour).Unix()))
		})
		member.startReady()
		member.awaitMatch("collectors", regexp.QuoteMeta(member.net.ip+":"))
		member.wantPut("first", "before", http.StatusOK)
		member.wantPut("first", "after", http.StatusCreated)
		member.wantPut("second", "after", http.StatusCreated)
		member.wantPut("second", "after", http.StatusOK)
	})
}

// The client node keeps its identity and its token, and a revoked token stays revoked.
func TestReleasedTokensAreKept(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	tokensPart.forEach(t, func(t *testing.T, w *world) {
		member, client := w.closedPair()
		w.expireCertificate(client.dataDir())
		identity := mustRead(t, filepath.Join(client.dataDir(), "node.json"))
		startAll(member, client)
		client.outboxes[0].put("new")
		member.inboxes[0].awaitFile("new")
		if got := client.status().NodeID; got == "" || !strings.Contains(identity, got) {
			t.Errorf("the client has the node ID %q, and had stored %s", got, identity)
		}
		if text, err := member.cliWith(w.secret("revoked-token"), "members"); err == nil || !strings.Contains(text, "revoked") {
			t.Errorf("with a revoked token: %v\n%s", err, text)
		}
	})
}

// sitesPart has a hub and a site whose token has no grant, and two unused invitations without a checksum.
var sitesPart = part{
	name:     "sites",
	releases: []release{"0.4.0"},
	write:    makeSitesPart,
	texts:    map[string][]string{"data-hub/sites.json": {`"shop"`}, releasedHubDir + "/*.invite": {"1:"}},
}

func (w *world) grantlessFleet() (f *keyFleet, shop keySite) {
	f = &keyFleet{world: w, keyFile: w.secret("key"), prices: w.outbox("prices", "prices"), sales: w.netInbox("sales", "sales")}
	f.members = []*node{w.member("hub", f.prices, f.sales)}
	withKey(f.keyFile, f.members...)
	shop = keySite{out: w.outbox("shop-out", "sales"), in: w.netInbox("shop-in", "prices")}
	shop.node = w.site("shop", w.secret("shop"), f.members, shop.out, shop.in)
	return f, shop
}

func makeSitesPart(w *world) {
	f, shop := w.grantlessFleet()
	hub := f.members[0]
	hub.bin, shop.bin = previousBinary(w.t), previousBinary(w.t)
	w.writeFile(f.keyFile, w.mustRunRelease("key", "new"))
	hub.startReady()
	w.writeFile(w.secret("shop"), hub.ownCommand("token", "new", "--site", "shop", "--send", "sales", "--collect", "prices", "--expires", "3650d"))
	shop.startReady()
	hub.awaitSite("shop", "listed", func(s httpapi.Site) bool { return s.Version != "" && len(s.Collectors) == 1 })
	config := filepath.Join(w.dir, "invite.yaml")
	w.writeFile(config, "network: { key_file: '"+f.keyFile+"' }\n")
	w.writeFile(w.secret("site.invite"), hub.ownCommand("invite", "kiosk", "--collect", "kiosk", "--expires", "3650d"))
	w.writeFile(w.secret("member.invite"), hub.ownCommand("invite", "second", "--member", "--config", config))
	shop.stop()
	hub.stop()
}

func TestReleasedSiteWithoutAGrantGetsNewRights(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	sitesPart.forEach(t, func(t *testing.T, w *world) {
		f, shop := w.grantlessFleet()
		hub := f.members[0]
		w.expireCertificate(shop.dataDir())
		hub.startReady()
		before := hub.awaitSite("shop", "listed", func(s httpapi.Site) bool { return s.Token != "" })
		hub.mustChange("sites", "set", "shop", "--renew", "--send", "alarms")
		shop.startReady()
		site := hub.awaitSite("shop", "up to date", func(s httpapi.Site) bool { return s.Rights != nil && s.Rights.State == httpapi.RightsCurrent })
		if site.NodeID != before.NodeID || site.Token != before.Token {
			t.Errorf("the site is %+v, and was %+v", site, before)
		}
		if !site.Rights.Renews || !slices.Equal(site.Rights.Send, []string{"alarms", "sales"}) {
			t.Errorf("the site has the rights %+v", site.Rights)
		}
		if _, err := os.Stat(filepath.Join(shop.dataDir(), "renewed.token")); err != nil {
			t.Error(err)
		}
		f.exchange("monday", shop)
	})
}

func TestReleasedSiteWithoutAGrantFollowsANewNetworkKey(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	sitesPart.forEach(t, func(t *testing.T, w *world) {
		f, shop := w.grantlessFleet()
		hub := f.members[0]
		w.expireCertificate(shop.dataDir())
		oldLine, newLine := mustRead(t, f.keyFile), mustRead(t, w.networkKey("new-key"))
		hub.startReady()
		f.useKeys(oldLine + newLine)
		hub.mustChange("key", "carry", "--before", "now")
		shop.startReady()
		status, _ := hub.cli("key", "status") // fails until the change is complete
		unused := regexp.MustCompile(`token (\w+) \(collect:kiosk\)`).FindStringSubmatch(status)
		if unused == nil {
			t.Fatalf("the token of the unused invitation is not listed:\n%s", status)
		}
		hub.mustChange("token", "revoke", unused[1])
		hub.awaitMatch("key status", `next: run 'bucket-relay key remove'`)
		f.useKeys(newLine)
		f.exchange("monday", shop)
	})
}

func TestReleasedInvitationIsAccepted(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	sitesPart.forEach(t, func(t *testing.T, w *world) {
		me, err := user.Current()
		if err != nil {
			t.Fatal(err)
		}
		f, _ := w.grantlessFleet()
		hub := f.members[0]
		hub.startReady()
		for kind, flags := range map[string][]string{
			"site":   nil,
			"member": {"--advertise", "127.0.0.1", "--raft", "127.0.0.1:0", "--gossip", "127.0.0.1:0"},
		} {
			dir := t.TempDir()
			args := []string{"join", "--config", filepath.Join(dir, "relay.yaml"), "--dir", dir, "--data-dir", filepath.Join(dir, "data"),
				"--user", me.Username, "--http", "127.0.0.1:0"}
			join := exec.CommandContext(t.Context(), relayBinary(t), append(args, flags...)...)
			join.Stdin = strings.NewReader(hub.redirected(mustRead(t, w.secret(kind+".invite"))))
			if out, err := join.CombinedOutput(); err != nil {
				t.Errorf("join as a %s: %v\n%s", kind, err, out)
			}
		}
	})
}

// redirected returns an invitation without a checksum, with the addresses of this member in place of the stored ones.
func (n *node) redirected(invitation string) string {
	n.w.t.Helper()
	header, payload, _ := strings.Cut(strings.TrimSpace(invitation), ":")
	object, err := base64.RawURLEncoding.DecodeString(payload)
	if err != nil {
		n.w.t.Fatal(err)
	}
	text := regexp.MustCompile(`"(https://)?127[.0-9]+:\d+"`).ReplaceAllStringFunc(string(object), func(address string) string {
		if strings.Contains(address, "https://") {
			return fmt.Sprintf("%q", n.https(""))
		}
		return fmt.Sprintf("%q", n.net.gossipAddr())
	})
	return header + ":" + base64.RawURLEncoding.EncodeToString([]byte(text))
}

// membersPart has three killed members whose data directories have no generation.
var membersPart = part{
	name:     "members",
	releases: []release{"0.5.0"},
	write:    makeMembersPart,
	texts:    map[string][]string{"data-n3/table.json": {`"prices"`}},
}

func (w *world) threeMembers() []*node {
	nodes := []*node{w.member("hub"), w.member("n2"), w.member("n3")}
	bootstrapTogether(nodes...)
	return nodes
}

func makeMembersPart(w *world) {
	nodes := w.threeMembers()
	for _, n := range nodes {
		n.bin = previousBinary(w.t)
	}
	startAll(nodes...)
	nodes[0].mustSetCluster("prices", "all")
	for _, n := range nodes {
		n.awaitMode("prices", "all")
		pollCommand(w.t, "the stored table", func() (bool, string) {
			table, _ := os.ReadFile(filepath.Join(n.dataDir(), "table.json")) // missing at first
			return strings.Contains(string(table), `"prices"`), string(table)
		})
	}
	for _, n := range nodes {
		n.kill()
	}
}

// Two members return after a recovery on the third. They are a majority of the former voters.
func TestReleasedMembersDoNotOverwriteANewerGeneration(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	membersPart.forEach(t, func(t *testing.T, w *world) {
		nodes := w.threeMembers()
		hub := nodes[0]
		if code, out, errText := hub.runCommand("recover", "--data-dir", hub.dataDir(), "--yes"); code != 0 {
			t.Fatalf("recover: %s%s", out, errText)
		}
		hub.startReady()
		hub.mustSetCluster("prices", "one")
		for _, n := range nodes[1:] {
			n.start()
		}
		for _, n := range nodes[1:] {
			n.awaitMatch("status", "run `(sudo )?bucket-relay rejoin")
			n.awaitMatch("rejoin", `cluster prices had mode all`)
			n.awaitMode("prices", "one")
		}
		awaitEqualTables(t, waitLimit, nodes...)
	})
}
