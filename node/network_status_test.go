package node

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network"
)

func TestLastingNetworkConditionsBecomeStuck(t *testing.T) {
	t.Parallel()
	conflict := network.Registration{ID: "c1", Why: "not registered: the id belongs to another node"}
	for name, c := range map[string]struct {
		servers  []string
		describe func(*Node) trouble
		later    string
	}{
		"member without a leader": {nil, func(n *Node) trouble { return n.networkTrouble("no leader", "") }, httpapi.StatusStuck},
		"client that is offline":  {[]string{"http://n1"}, func(n *Node) trouble { return n.networkTrouble("timeout", "") }, httpapi.StatusWaiting},
		"rejected registration":   {nil, func(n *Node) trouble { return n.registrationTrouble(conflict, true) }, httpapi.StatusStuck},
		"registration offline":    {nil, func(n *Node) trouble { return n.registrationTrouble(conflict, false) }, httpapi.StatusWaiting},
	} {
		n := &Node{inboxes: &inboxes{}}
		n.cfg.Network.Servers = c.servers
		first := c.describe(n)
		n.troubles.look(time.Now().Add(-settleTime), []trouble{first})
		later := c.describe(n)
		if first.status != httpapi.StatusWaiting || later.status != c.later || later.status == httpapi.StatusStuck && later.remedy == remedyPeers {
			t.Errorf("%s: first %+v, later %+v", name, first, later)
		}
	}
}

func TestLogReportsOnceThatWaitingBecameStuck(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	log, now := troubleLog{log: slog.New(slog.NewTextHandler(&out, nil))}, time.Now()
	for _, status := range []string{"waiting", "waiting", "waiting", "stuck", "stuck", "waiting", "stuck"} {
		log.look(now, []trouble{{cause: "a", status: status}})
		now = now.Add(lookPause)
	}
	if strings.Count(out.String(), "status=waiting") != 1 || strings.Count(out.String(), "status=stuck") != 1 {
		t.Errorf("log:\n%s", &out)
	}
}
