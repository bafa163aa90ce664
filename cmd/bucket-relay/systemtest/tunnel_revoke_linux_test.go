package systemtest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// A follower revokes the tokens. The site has tunnels at the two other members. The sender has a tunnel at
// each member, so one of its tunnels passes through two members.
func TestThreatRevocationClosesTheTunnelsOfASite(t *testing.T) {
	tier.Measured(t)
	w := newWorld(t)
	down, in := w.outbox("down", "down"), w.netInbox("far", "down")
	members := []*node{w.member("n1", down), w.member("n2"), w.member("n3")}
	bootstrapTogether(members...)
	withKey(w.networkKey("key"), members...)
	startAll(members...)
	revoker := awaitFollower(t, members)
	gateways := slices.DeleteFunc(slices.Clone(members), func(n *node) bool { return n == revoker })
	id, token := revoker.recordedToken("--collect", "down")
	far := w.site("far", token, gateways, in)
	far.net.heartbeat = "5m" // only the gateways can end the tunnels
	far.startReady()
	members[0].awaitListed("far")
	mustRelay(t, down, []*inbox{in}, 5)

	revokeSender(t, revoker, members, far)

	far.awaitTunnels(len(gateways))
	revoker.mustChange("token", "revoke", id)
	wantClosedInTime(t, "the site's tunnels", far.awaitTunnels(0))
	far.awaitBody("/v1/status", `"status":"stuck"`, "the token was revoked")
	newProducer(t, down.dir, newSamples(5)).drop(1)
	members[0].awaitOutput([]string{"spools"}, "stuck", "token was revoked")

	_, renewed := revoker.newToken("--collect", "down")
	w.writeFile(token, renewed)
	far.mustRequest("POST", "/v1/reload", "")
	down.awaitEmpty(waitLimit)
}

// awaitFollower returns a member that is not the leader. Unlike awaitLeader, it works with a network key.
func awaitFollower(t *testing.T, members []*node) *node {
	t.Helper()
	var st httpapi.Status
	pollCommand(t, "a leader", func() (bool, string) {
		out, _ := members[0].cliCommand("status", "--json").Output() // the exit code reflects the node's condition
		return json.Unmarshal(out, &st) == nil && st.Leader != "", string(out)
	})
	return members[slices.IndexFunc(members, func(n *node) bool { return n.name != st.Leader })]
}

// revokeSender opens a tunnel to the site through each gateway, revokes the sender's token and waits for the
// tunnels to close. The site is suspended meanwhile, so only the gateways can close them.
func revokeSender(t *testing.T, revoker *node, gateways []*node, site *node) {
	t.Helper()
	id, token := revoker.newToken("--send", "down")
	path := fmt.Sprintf("/v1/tunnel/%s.tunnel.invalid:%d", site.status().NodeID, site.awaitCollector("far").Port)
	transport := revoker.httpsClient().Transport
	var tunnels []io.ReadCloser
	for _, gateway := range gateways {
		tunnels = append(tunnels, mustOpenTunnel(t, transport, gateway.https(path), token))
	}
	signalProcess(t, site, syscall.SIGSTOP)
	defer signalProcess(t, site, syscall.SIGCONT)

	revoker.mustChange("token", "revoke", id)
	revoked := time.Now()
	for i, tunnel := range tunnels {
		timeout := time.AfterFunc(waitLimit, func() { _ = tunnel.Close() })
		_, _ = io.Copy(io.Discard, tunnel) // it ends with an error or without one
		if !timeout.Stop() {
			t.Fatalf("the sender's tunnel at %s is still open", gateways[i].name)
		}
	}
	wantClosedInTime(t, "the sender's tunnels", time.Since(revoked))
}

func mustOpenTunnel(t *testing.T, transport http.RoundTripper, url, token string) (tunnel io.ReadCloser) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), "GET", url, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"bucket-relay-tunnel"}, "Authorization": {"Bearer " + token}}
	nodetest.Within(t, waitLimit, "a tunnel at "+url, func() (bool, string) {
		resp, err := transport.RoundTrip(req)
		if err != nil {
			return false, err.Error()
		}
		t.Cleanup(func() { _ = resp.Body.Close() })
		tunnel = resp.Body
		return resp.StatusCode == http.StatusSwitchingProtocols, resp.Status
	})
	return tunnel
}

// awaitTunnels waits until the site has the given number of open tunnels, and returns how long that took.
func (n *node) awaitTunnels(open int) time.Duration {
	n.w.t.Helper()
	return nodetest.Within(n.w.t, waitLimit, fmt.Sprintf("%d open tunnels at %s", open, n.name), func() (bool, string) {
		_, body := n.httpGet("/v1/status")
		return strings.Contains(body, `"connected":`) && strings.Count(body, `"connected":true`) == open, body
	})
}

func wantClosedInTime(t *testing.T, tunnels string, took time.Duration) {
	t.Helper()
	t.Logf("%s were closed after %v", tunnels, took)
	if took > time.Second {
		t.Errorf("%s were open for more than a second after the revocation", tunnels)
	}
}
