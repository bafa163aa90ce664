package network

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// The probe of a running collector times out behind a firewall, and on a busy member.
func TestUnreachableLegacyCollectorCountsAsRunning(t *testing.T) {
	t.Parallel()
	n := mustOpen(t, mustLoadFile(t, memberFile(t, "n1", "127.0.0.1:0", "bootstrap_expect: 1, raft_multiplier: 4", "")))
	at := nodetest.BlackHole(t, "127.0.201.78:0")
	beat := httpapi.LegacyRegistration{Cluster: "c", Address: at.Addr().String(), Port: int(at.Port())}
	eventually(t, "the registration", func() (bool, string) {
		_, err := n.Register(t.Context(), beat)
		return len(n.now().Clusters["c"].Collectors) == 1, fmt.Sprint(err)
	})

	stopping, cancel := context.WithCancel(t.Context())
	cancel()
	beat.Port = 0
	got, err := n.Register(stopping, beat)
	if err != nil || got.Port != int(at.Port()) {
		t.Fatalf("heartbeat: got port %d and %v, want port %d", got.Port, err, at.Port())
	}
	eventually(t, "the removal by the id in the response", func() (bool, string) {
		err := n.Unregister(t.Context(), got.ID)
		return len(n.now().Clusters["c"].Collectors) == 0, fmt.Sprint(err)
	})
}

func TestProbeOfALegacyCollectorLeavesTimeForTheCommit(t *testing.T) {
	t.Parallel()
	at := nodetest.BlackHole(t, "127.0.201.78:0")
	collectors := []fsm.Collector{{Address: at.Addr().String(), Port: int(at.Port())}}
	eventually(t, "a probe that ends before its request", func() (bool, string) { // a busy machine can delay one attempt
		deadline := time.Now().Add(probeTime)
		request, cancel := context.WithDeadline(t.Context(), deadline)
		defer cancel()
		host := probeHost(request, nil, collectors)
		left := time.Until(deadline)
		return len(host.unreachable) == 1 && left > 0, fmt.Sprintf("%+v with %s left", host, left)
	})
}
