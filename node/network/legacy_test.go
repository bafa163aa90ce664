package network

import (
	"context"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// silentAddress returns an address that does not respond to connections.
func silentAddress(t *testing.T) netip.AddrPort {
	const address = "127.0.201.78:10100"
	simnet.Of(t).Isolate(address)
	return netip.MustParseAddrPort(address)
}

// mustRegister registers the first legacy collector of cluster c, and waits until the node's table lists it.
func mustRegister(t *testing.T, n *testNode, beat httpapi.LegacyRegistration) {
	t.Helper()
	if _, err := n.Register(t.Context(), beat); err != nil {
		t.Fatal(err)
	}
	awaitCollectors(t, n, 1)
}

// awaitCollectors waits until cluster c has a number of collectors in the node's table.
func awaitCollectors(t *testing.T, n *testNode, want int) {
	t.Helper()
	eventually(t, fmt.Sprint(want, " collectors"), func() (bool, string) {
		return len(n.now().Clusters["c"].Collectors) == want, fmt.Sprintf("%+v", n.now())
	})
}

// The probe of a running collector times out behind a firewall, and on a busy member.
func TestUnreachableLegacyCollectorCountsAsRunning(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		n, at := mustOpenAlone(t), silentAddress(t)
		beat := httpapi.LegacyRegistration{Cluster: "c", Address: at.Addr().String(), Port: int(at.Port())}
		mustRegister(t, n, beat)

		stopping, cancel := context.WithCancel(t.Context())
		cancel()
		beat.Port = 0
		got, err := n.Register(stopping, beat)
		if err != nil || got.Port != int(at.Port()) {
			t.Fatalf("heartbeat: got port %d and %v, want port %d", got.Port, err, at.Port())
		}
		if err := n.Unregister(t.Context(), got.ID); err != nil {
			t.Fatal(err)
		}
		awaitCollectors(t, n, 0)
	})
}

func TestProbeOfALegacyCollectorLeavesTimeForTheCommit(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		at := silentAddress(t)
		request, cancel := context.WithTimeout(t.Context(), probeTime)
		defer cancel()
		began := time.Now()
		host := probeHost(request, simnet.Machine(t), []fsm.Collector{{Address: at.Addr().String(), Port: int(at.Port())}})
		if took := time.Since(began); len(host.unreachable) != 1 || took != probeTime/2 {
			t.Errorf("got %+v after %v, want an unreachable collector after %v", host, took, probeTime/2)
		}
	})
}
