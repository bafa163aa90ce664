package systemtest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func TestThreatGatewayConnectsOnlyAuthorizedCallersToCollectors(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	hub := w.member("hub", w.netInbox("own", "c"))
	key := w.networkKey("key")
	withKey(key, hub)
	hub.startReady()
	far := w.site("far", w.token(key, "collect:d"), []*node{hub}, w.netInbox("far", "d"))
	far.startReady()
	site := far.status().NodeID
	farPort, client := far.awaitCollector("far").Port, hub.httpsClient()
	_, admin := hub.newToken("--admin")
	_, sender := hub.newToken("--send", "c")

	// The table lists a service that is not the client node that it is registered for.
	service := httptest.NewServer(http.NotFoundHandler())
	defer service.Close()
	host, port, _ := strings.Cut(service.Listener.Addr().String(), ":")
	register := func(id, address string) (int, string) {
		return hub.requestWithToken(client, admin, "PUT", hub.https("/v1/clusters/c/collectors/"+id),
			fmt.Sprintf(`{"node":%q,"address":%q,"port":%s,"external":true}`, site, address, port))
	}
	nodetest.Within(t, waitLimit, "the registration", func() (bool, string) {
		status, body := register("service", host)
		return status == http.StatusOK, body
	})
	if status, body := register("squatter", "other.tunnel.invalid"); status != http.StatusUnprocessableEntity {
		t.Errorf("registration at the address of another node's tunnel: %d %s", status, body)
	}
	hub.awaitListed("own", "service")

	upgrade := func(token, path string) *http.Response {
		req, err := http.NewRequestWithContext(t.Context(), "GET", hub.https(path), nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"bucket-relay-tunnel"}, "Authorization": {"Bearer " + token}}
		resp, err := client.Transport.RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = resp.Body.Close() })
		return resp
	}
	toFar := fmt.Sprintf("/v1/tunnel/%s.tunnel.invalid:%d", site, farPort)
	for name, c := range map[string]struct {
		token, path string
		want        int
	}{
		"no token":                 {"", toFar, 401},
		"another cluster":          {sender, toFar, 403},
		"address not in the table": {admin, "/v1/tunnel/" + strings.TrimPrefix(hub.admin, "http://"), 404},
		"the same, as a sender":    {sender, "/v1/tunnel/" + strings.TrimPrefix(hub.admin, "http://"), 403},
		"another service":          {sender, "/v1/tunnel/" + host + ":" + port, 503},
		"admin API of a site":      {admin, "/v1/tunnel/" + site + ".tunnel.invalid:0", 403},
		"tunnel of another node":   {admin, "/v1/tunnel?every=1m&node=" + site, 403},
		"collector of a site":      {admin, toFar, 101},
	} {
		if resp := upgrade(c.token, c.path); resp.StatusCode != c.want {
			t.Errorf("%s: status %d, want %d", name, resp.StatusCode, c.want)
		}
	}
}
