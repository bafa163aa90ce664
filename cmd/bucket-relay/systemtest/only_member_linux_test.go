package systemtest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// networkID asks with the command, which has the token that a member with a network key requires.
func (n *node) networkID() string {
	n.w.t.Helper()
	text, _ := n.cli("status", "--json") // a stuck node has an exit code
	var status httpapi.Status
	if err := json.NewDecoder(strings.NewReader(text)).Decode(&status); err != nil || status.NetworkID == "" {
		n.w.t.Fatalf("status of %s: %v\n%s", n.name, err, text)
	}
	return status.NetworkID
}

// awaitNetworkFlag waits until the member has marked a directory, so that it waits for its network after a wipe.
func (n *node) awaitNetworkFlag(dir string) {
	n.w.t.Helper()
	nodetest.Within(n.w.t, waitLimit, n.name+" to mark "+dir, func() (bool, string) {
		_, err := os.Stat(filepath.Join(dir, ".relay", "in-network"))
		return err == nil, fmt.Sprint(err)
	})
}

// The commands come from "Replace the only member" in the manual. No site is restarted.
func TestSitesContinueWithTheSuccessorOfTheOnlyMember(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, adopt := range map[string][]string{"without a snapshot": {"--revoke", "stolen"}, "with a snapshot": {"--snapshot"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			orders, prices := w.netInbox("", "orders", acknowledgeProcessed), w.outbox("prices", "prices")
			hub := w.member("hub", orders, prices)
			withKey(w.networkKey("key"), hub)
			hub.startReady()
			out, in := w.outbox("orders", "orders"), w.netInbox("", "prices")
			shop := w.site("shop", hub.invitedToken("shop", "--send", "orders", "--collect", "prices"), []*node{hub}, out, in)
			stolen := w.site("stolen", hub.invitedToken("stolen", "--send", "orders"), []*node{hub})
			startAll(shop, stolen)
			setRights := func(cluster string) {
				hub.mustChange("sites", "set", "shop", "--send", cluster)
				hub.awaitSite("shop", "renewed", func(s httpapi.Site) bool {
					return s.Rights != nil && slices.Contains(s.Rights.Send, cluster) && s.Rights.Renews && s.Rights.State == httpapi.RightsCurrent
				})
			}
			setRights("alarms")
			setRights("logs")
			names := dropFiles(t, out.dir, "orders", 10, 20, 30)
			awaitFiles(t, names, orders)
			shop.awaitQueued(out.name, 0) // every file has its receipt
			stolen.stop()
			hub.mustChange("sites", "revoke", "stolen")
			if adopt[0] == "--snapshot" {
				adopt = append(adopt, filepath.Join(w.dir, "network.snap"))
				hub.mustChange("snapshot", "save", adopt[1])
			}
			network := hub.networkID()
			hub.mustChange("pause", "queue", "prices@shop") // the pause is lost with the data directory
			prices.put("queued")
			hub.awaitOutput([]string{"queue", "ls", "--json"}, `"files": 1`)

			hub.awaitNetworkFlag(prices.dir)
			hub.kill()
			hub.wipe()
			w.emptyDir(orders.dir)
			hub.start()
			stolen.start()
			prices.put("waiting")
			hub.awaitOutput([]string{"status"}, "waits for its network", "shop, stolen", "bucket-relay sites adopt")
			hub.awaitOutput([]string{"queue", "ls"}, "is not registered", "bucket-relay sites adopt")
			shop.awaitBody("/v1/status", "member hub has no network yet")
			adopt = append([]string{"sites", "adopt"}, adopt...)
			if text, err := hub.cli(adopt...); err == nil || !strings.Contains(text, "--yes") || !strings.Contains(text, "would continue network "+network) {
				t.Fatalf("without --yes: %v\n%s", err, text)
			}
			if text, _ := hub.cli("collectors"); strings.Contains(text, "prices") {
				t.Errorf("a site has registered its collector in a network that it rejects:\n%s", text)
			}
			hub.awaitOutput([]string{"status"}, "waits for its network")
			text, _ := hub.mustChange(append(adopt, "--yes")...)
			if isPaused := strings.Contains(text, "resume outbox "+prices.name); isPaused == slices.Contains(adopt, "--snapshot") {
				t.Fatalf("only an adoption without a snapshot must leave the outbox paused:\n%s", text)
			} else if isPaused {
				hub.awaitOutput([]string{"collectors"}, "prices")
				hub.mustChange("resume", "outbox", prices.name)
			}
			if slices.Contains(adopt, "--snapshot") {
				if text, err := hub.cli(append(adopt, "--yes")...); err == nil || !strings.Contains(text, "nothing was changed") {
					t.Errorf("a second run has restored the snapshot again: %v\n%s", err, text)
				}
				hub.awaitOutput([]string{"spools"}, "is held after the restore", "resume outbox "+prices.name)
				hub.mustChange("resume", "outbox", prices.name)
			}

			awaitFiles(t, names, orders)
			for _, name := range names {
				if !isFlagged(t, filepath.Join(orders.dir, name)) {
					t.Errorf("%s is not flagged as a possible duplicate", name)
				}
			}
			in.awaitFile("queued")
			in.awaitFile("waiting")
			prices.put("list")
			in.awaitFile("list")
			stolen.awaitBody("/v1/status", "the token was revoked")
			setRights("returns")
			if text, err := hub.cli("status"); err != nil || strings.Contains(text, "sites adopt") {
				t.Errorf("the hub still asks for an adoption: %v\n%s", err, text)
			}

			// The id survives a restart, and a new member accepts it.
			hub.stop()
			hub.startReady()
			second := w.member("second")
			withKey(filepath.Join(w.dir, "key"), second)
			joinVia(hub, second)
			second.startReady()
			if a, b := hub.networkID(), second.networkID(); a != network || b != network {
				t.Errorf("the members have the networks %s and %s, want %s", a, b, network)
			}
		})
	}
}

// The member that was reset has neither network.join nor a directory with the flag file, so it forms a second network.
func TestResetMemberCannotAdoptTheSitesOfARunningNetwork(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	hub, second := w.member("hub"), w.member("second")
	withKey(w.networkKey("key"), hub, second)
	joinVia(hub, second)
	startAll(hub, second)
	shop := w.site("shop", hub.invitedToken("shop", "--send", "orders"), []*node{hub})
	shop.startReady()
	second.stop()
	hub.kill()
	hub.wipe()
	hub.startReady()
	second.start()
	hub.awaitOutput([]string{"status"}, "stuck", "shop", "set network.join")
	hub.awaitOutput([]string{"sites", "adopt"}, "of another network is running")
	if text, err := hub.cli("sites", "adopt", "--yes", "--force"); err == nil || hub.networkID() == shop.networkID() {
		t.Errorf("the member has taken the id of a running network: %v\n%s", err, text)
	}
}

// An adoption without a snapshot records [httpapi.ScopeUnknown].
func TestReleasedMemberKeepsARightWithdrawnAfterAnAdoption(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	hub, old := w.member("hub"), w.member("old", w.netInbox("orders", "orders"), w.netInbox("alarms", "alarms"))
	old.bin = previousBinary(t)
	withKey(w.networkKey("key"), hub, old)
	joinVia(hub, old)
	hub.startReady()
	firstToken := hub.invitedToken("shop", "--send", "orders", "--send", "alarms")
	w.site("shop", firstToken, []*node{hub}).startReady()
	hub.mustChange("sites", "set", "shop", "--no-send", "alarms")
	hub.awaitSite("shop", "renewed", func(s httpapi.Site) bool {
		return s.Rights != nil && len(s.Rights.Send) == 1 && s.Rights.State == httpapi.RightsCurrent
	})
	hub.kill()
	hub.wipe()
	hub.startReady()
	hub.awaitOutput([]string{"sites", "adopt"}, "would continue network")
	hub.mustChange("sites", "adopt", "--yes")

	old.startReady()
	file := filepath.Join(w.dir, "file")
	w.writeFile(file, "text")
	for cluster, isAllowed := range map[string]bool{"orders": true, "alarms": false} {
		old.awaitOutput([]string{"collectors"}, cluster)
		send := old.cliCommand("send", file, "--to", cluster)
		send.Env = append(send.Env, "BUCKET_RELAY_TOKEN_FILE="+firstToken)
		if text, err := send.CombinedOutput(); isAllowed != (err == nil) || !isAllowed && !strings.Contains(string(text), "no such cluster") { // a token sees only its clusters
			t.Errorf("send to %s: %v\n%s", cluster, err, text)
		}
	}
}
