//go:build root && linux

package systemtest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// An idle client node makes one exchange per heartbeat, so its bytes per heartbeat give its bytes
// per day. The test uses a short heartbeat. A slow machine makes fewer exchanges, never more.
func TestIdleClientNodeStaysWithinItsBudget(t *testing.T) {
	t.Parallel()
	const (
		heartbeat    = 2 * time.Second
		periods      = 4
		defaultBeats = 24 * 60 // per day
	)
	w := newWANWorld(t, wan.Broadband())
	w.upstream()
	out, in := w.downstream()
	w.site.net.heartbeat = heartbeat.String()
	w.start()

	// End the site's first poll, which began before the collector was registered.
	if got, err := w.command(w.centre, "cluster", "set", "other", "--mode", "one").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, got)
	}
	// The first windows may contain traffic of the start.
	nodetest.Within(t, waitLimit, "an idle period within the budget", func() (bool, string) {
		w.link.ResetCounts()
		time.Sleep(periods * heartbeat)
		counts := w.link.Counts()
		perDay := counts.Bytes() / periods * defaultBeats
		t.Logf("%d bytes in %d heartbeats: %d bytes a day at the default heartbeat", counts.Bytes(), periods, perDay)
		return perDay < 900_000 && counts.Up.Connects == 0, fmt.Sprintf("%+v", counts)
	})
	if c, listed := w.centre.collector(in.id); !listed || c.Absent != "" {
		t.Errorf("the collector is absent although the polls carry its heartbeats: %+v", c)
	}
	w.deliver(out, in, wan.Readings(0, 1)...)
}

// The site has no table, no certificate and no port when it starts.
func TestClientNodeStartsOnTheWorstLink(t *testing.T) {
	t.Parallel()
	w := newWANWorld(t, wan.Worst())
	w.upstream()
	w.downstream()
	w.start()
}

func TestCommandWorksOnTheWorstLink(t *testing.T) {
	t.Parallel()
	w := newWANWorld(t, wan.Worst())
	w.upstream()
	w.centre.startReady()
	w.centre.awaitCollector("up")
	cmd := w.command(w.site, "collectors", "--addr", "https://"+wan.CentreAddress+":10088")
	cmd.Env = append(cmd.Env, "BUCKET_RELAY_TOKEN_FILE="+w.tokenFile)
	if got, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(got), wan.CentreAddress) {
		t.Errorf("collectors: %v\n%s", err, got)
	}
}

func TestClientNodeFollowsTheTableAfterNATRebinding(t *testing.T) {
	t.Parallel()
	p := wan.Broadband()
	p.NAT = true
	w := newWANWorld(t, p)
	w.upstream()
	w.downstream()
	w.site.net.heartbeat = "2s"
	w.start()
	w.link.Rebind()
	if got, err := w.command(w.centre, "collectors", "rm", "down").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, got)
	}
	began := time.Now()
	w.centre.awaitCollector("down")
	t.Logf("the site registered again after %v", time.Since(began))
}

func TestSiteThatStartsOfflineSaysThatNoServerHasResponded(t *testing.T) {
	t.Parallel()
	w := newWANWorld(t, wan.Broadband())
	out, in := w.upstream()
	files := wan.Readings(0, 1)
	w.drop(out, files...)
	w.site.start()
	nodetest.Within(t, waitLimit, "the reason", func() (bool, string) {
		got, _ := w.command(w.site, "spools").CombinedOutput()
		return strings.Contains(string(got), "no server has responded yet, so cluster up is unknown") && !strings.Contains(string(got), "add a rule"), string(got)
	})
	w.centre.startReady()
	w.await(in, files...)
}
