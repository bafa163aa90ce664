package systemtest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// history returns the deliveries of all nodes since a time, and each node's entry by name.
func (n *node) history(since time.Time) ([]httpapi.Delivery, map[string]httpapi.HistoryNode) {
	n.w.t.Helper()
	var h httpapi.History
	if body := n.mustRequest(http.MethodGet, "/v1/history?since="+url.QueryEscape(since.Format(time.RFC3339Nano)), ""); json.Unmarshal([]byte(body), &h) != nil {
		n.w.t.Fatalf("history: %s", body)
	}
	nodes := map[string]httpapi.HistoryNode{}
	for _, one := range h.Nodes {
		nodes[one.Name] = one
	}
	return h.Deliveries, nodes
}

// checkHistory checks that the collector's own history has each published file once, with its sender.
func (r *crashRun) checkHistory() {
	r.t.Helper()
	deliveries, nodes := r.down.history(time.Unix(1, 0))
	if gap := nodes[r.down.name].Gap; gap != "" {
		r.t.Errorf("the history of %s %s", r.down.name, gap)
	}
	sender, listed := r.up.status().NodeID, map[string]bool{}
	for _, d := range deliveries {
		if d.Collector != r.in.id {
			continue
		}
		if listed[d.Name] || d.Sender != sender {
			r.t.Errorf("listed twice or with the wrong sender: %+v", d)
		}
		listed[d.Name] = true
	}
	if len(r.also) == 0 && len(listed) != r.reader.seen() {
		r.t.Errorf("the history lists %d of %d files", len(listed), r.reader.seen())
	}
}

func TestHistoryNamesTheAuthenticatedSender(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	fromHub, fromShop := w.outbox("hub", "hq"), w.outbox("shop", "hq")
	fromShop.nexthop = `[{match: '^to-depot', cluster: depot}, {match: '^site', cluster: hq}]`
	hub := w.member("hub", fromHub, w.netInbox("hq_1", "hq"))
	bootstrapTogether(hub)
	withKey(w.networkKey("key"), hub)
	hub.http = withLocalToken(hub)
	startAll(hub)
	hub.awaitListed("hq_1")
	_, named := hub.newToken("--site", "till-a", "--send", "hq")
	unnamedID, unnamed := hub.newToken("--send", "hq")
	_, shopToken := hub.recordedToken("--site", "shop-b", "--send", "hq", "--send", "depot")
	_, depotToken := hub.recordedToken("--site", "depot", "--collect", "depot")
	shop, depot := w.site("calls-itself-x", shopToken, []*node{hub}, fromShop), w.site("depot", depotToken, []*node{hub}, w.netInbox("depot_1", "depot"))
	startAll(shop, depot)
	shop.awaitCollectors("hq_1", "depot_1")

	client := hub.httpsClient()
	upload := func(name, token, hops string) {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, hub.collectorURL("hq_1")+name, strings.NewReader("x"))
		if err != nil {
			t.Fatal(err)
		}
		if req.Header.Set("Authorization", "Bearer "+token); hops != "" {
			req.Header.Set("Relay-Hops", hops)
		}
		resp, err := client.Do(req)
		if err != nil || resp.Body.Close() != nil || resp.StatusCode != http.StatusCreated {
			t.Fatalf("upload %s: %v, %v", name, resp, err)
		}
	}
	upload("curl", named, "")
	upload("forged", named, "shop-b")
	upload("forged-id", unnamed, shop.status().NodeID)
	for out, names := range map[*outbox][]string{fromHub: {"member"}, fromShop: {"site", "to-depot"}} {
		for _, name := range names {
			newProducer(t, out.dir, newSamples(1)).rename(name, []byte("x"))
		}
	}
	want := []string{"curl: till-a []", "forged-id: token " + unnamedID + " [shop-b]", "forged: till-a [shop-b]", "member: hub []", "site: shop-b []", "to-depot: shop-b []"}
	pollCommand(t, fmt.Sprint(want), func() (bool, string) {
		deliveries, nodes := hub.history(time.Now().AddDate(-1, 0, 0))
		var got []string
		for _, d := range deliveries {
			if d.SenderVerified {
				got = append(got, fmt.Sprintf("%s: %s %s", d.Name, d.Sender, d.ClaimedHops))
			}
		}
		slices.Sort(got)
		return slices.Equal(got, want) && nodes["hub"].Gap+nodes["depot"].Gap == "", fmt.Sprintf("%+v %+v", deliveries, nodes)
	})
	hub.awaitOutput([]string{"history", "--match", "forged"}, " till-a ", "forged (earlier hops according to the sender: shop-b)")
	hub.awaitOutput([]string{"trace", "forged"}, "from till-a (earlier hops according to the sender: shop-b)")
	depot.awaitBody("/v1/history/page", `"sender":"shop-b"`) // the certificate has the name
}

// A sender that restarts asks again for the files that it has not finished. That is no new delivery.
func TestRepeatedReceiptIsNoNewDelivery(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	out := w.outbox("out", "c")
	up, down := w.node("up", out), w.node("down", w.inbox("c1", "c"))
	up.bin = crashBinary(t)
	down.startReady()
	up.startReady("BUCKET_RELAY_CRASH=U4.before-remove:1")
	newProducer(t, out.dir, newSamples(1)).rename("a", []byte("x"))
	up.awaitEnd(waitLimit)
	crashed := time.Now()
	up.startReady()
	out.awaitEmpty(waitLimit)
	if all, _ := up.history(time.Unix(1, 0)); len(all) != 1 || all[0].Time.After(crashed) {
		t.Errorf("got %+v, want one delivery before the crash", all)
	}
	if later, _ := up.history(crashed); len(later) > 0 {
		t.Errorf("deliveries after the crash: %+v", later)
	}
}

// The records of a node that has lost its disks are gone, although its successor is younger than the period.
func TestReplacedNodeIsAGap(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	in := w.netInbox("c_1", "c")
	n1, n2, n3 := w.member("n1"), w.member("n2"), w.member("n3", in)
	bootstrapTogether(n1, n2, n3)
	startAll(n1, n2, n3)
	n1.awaitCollectorsOf(n3, 1)
	yesterday := time.Now().AddDate(0, 0, -1)
	pollCommand(t, "a new network to have no gap", func() (bool, string) {
		code, _, errText := n1.runCommand("history", "--since", "1d", "--strict")
		return code == 0 && errText == "", errText
	})
	awaitVoters(t, 3, n1, n2, n3)
	n3.kill()
	n3.wipe()
	in.dir = w.mkdir("new-disk")
	n3.start()
	n1.awaitCollectorsOf(n3, 1)
	if _, nodes := n3.history(yesterday); !strings.Contains(nodes["n3"].Gap, "has history only since") {
		t.Errorf("%+v", nodes)
	}
}

// A killed collector leaves a PREPARED row. The current version must open it, and must not list the file again.
func TestReleasedCollectorIsKilledBeforeAnUpgrade(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	out, in := w.outbox("out", "c"), w.inbox("c1", "c")
	up, down := w.node("up", out), w.node("down", in)
	files, current := newProducer(t, out.dir, newSamples(1)), relayBinary(t)
	up.startReady()
	for i, bin := range []string{previousBinary(t), current, current} {
		started := time.Now()
		down.bin = bin
		down.startReady()
		if all, _ := down.history(started); bin == current && len(all) > 0 {
			t.Errorf("start %d lists %+v", i, all)
		}
		files.drop(1)
		out.awaitEmpty(waitLimit)
		pollCommand(t, "the history", func() (bool, string) {
			all, _ := down.history(time.Unix(1, 0))
			return len(all) == i+1, fmt.Sprintf("%+v", all)
		})
		down.kill()
	}
	if got, err := filepath.Glob(filepath.Join(in.dir, "*.json")); err != nil || len(got) != 3 {
		t.Errorf("the inbox has %q", got)
	}
}
