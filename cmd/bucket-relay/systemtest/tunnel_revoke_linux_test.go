package systemtest

import (
	"fmt"
	"io"
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// The site is suspended once the tunnel is open, so only the gateway can close it.
func TestThreatRevocationClosesTheTunnelOfASender(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	hub, key := w.member("hub"), w.networkKey("key")
	withKey(key, hub)
	hub.startReady()
	far := w.site("far", w.token(key, "collect:c"), []*node{hub}, w.netInbox("far", "c"))
	far.startReady()
	id, token := hub.newToken("--send", "c")
	path := fmt.Sprintf("/v1/tunnel/%s.tunnel.invalid:%d", far.status().NodeID, far.awaitCollector("far").Port)
	req, err := http.NewRequestWithContext(t.Context(), "GET", hub.https(path), nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"bucket-relay-tunnel"}, "Authorization": {"Bearer " + token}}
	transport := hub.httpsClient().Transport
	var tunnel io.ReadCloser
	nodetest.Within(t, waitLimit, "a tunnel", func() (bool, string) {
		resp, err := transport.RoundTrip(req)
		if err != nil {
			return false, err.Error()
		}
		t.Cleanup(func() { _ = resp.Body.Close() })
		tunnel = resp.Body
		return resp.StatusCode == http.StatusSwitchingProtocols, resp.Status
	})
	signalProcess(t, far, syscall.SIGSTOP)
	defer signalProcess(t, far, syscall.SIGCONT)

	hub.mustChange("token", "revoke", id)
	revoked, timeout := time.Now(), time.AfterFunc(waitLimit, func() { _ = tunnel.Close() })
	_, _ = io.Copy(io.Discard, tunnel) // it ends with an error or without one
	if took := time.Since(revoked); !timeout.Stop() || isFull() && took > time.Second {
		t.Errorf("the tunnel was open for %v after the revocation", took)
	}
}
