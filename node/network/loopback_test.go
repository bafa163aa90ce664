package network

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

func TestSiteIsUnreachedOnlyIfItIsInContactDuringTheOutage(t *testing.T) {
	var u unreachedSites
	start := time.Now()
	for _, c := range []struct {
		now, contact time.Duration // in seconds
		absent, want bool
	}{
		{now: 0, contact: -1},
		{now: 50, contact: 1}, // sent before the link failed
		{now: 100, contact: 1, absent: true},
		{now: 101, contact: 101}, // the site has returned
		{now: 150, contact: 101},
		{now: 161, contact: 161},
		{now: 180, contact: 161, want: true},
		{now: 200, contact: 161, absent: true},
	} {
		if got := u.observe(connectFailure{"c1", start}, c.absent, start.Add(c.contact*time.Second), start.Add(c.now*time.Second)); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

// A client node does not know the contacts of sites. It waits until an offline site would be absent.
func TestClientNodeReportsAnUnreachedSiteAfterFiveMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := fsm.Table{Clusters: map[fsm.ClusterName]fsm.Cluster{"c": {Collectors: []fsm.Collector{
			{ID: "offline", Node: "a", External: true}, {ID: "online", Node: "b", External: true},
		}}}}
		n := &Network{deps: deps{tables: newTableStore(table)}}
		check, began := LoopbackCheck{table: table, network: n, contacts: n.lastContacts}, time.Now()
		for ; time.Since(began) < 10*time.Minute; time.Sleep(5 * time.Second) {
			age := time.Since(began)
			if age == 3*time.Minute {
				n.tables.setAbsent(map[fsm.CollectorID]time.Time{"offline": began})
			}
			if fault := check.Unreached("c", "offline", began, message.Of("unreachable")); !fault.OK() {
				t.Fatalf("an offline site after %v: %+v", age, fault)
			}
			fault := check.Unreached("c", "online", began, message.Of("unreachable"))
			if age < 4*time.Minute && !fault.OK() || age >= 5*time.Minute && !strings.Contains(fault.Remedy, "network.tunnel") {
				t.Fatalf("an online site after %v: %+v", age, fault)
			}
		}
	})
}
