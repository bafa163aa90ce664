package main

import (
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-demo/manager"
	"github.com/bucket-relay/bucket-relay/httpapi/pagetest"
)

// downWithin is how long a stopped node may still be shown as up.
const downWithin = 2 * time.Second

// hasMachineAlone reports whether no other tests are running. Time limits are enforced only then.
func hasMachineAlone() bool { return os.Getenv("BUCKET_RELAY_FULL") == "1" }

// With a real demo, the chart keeps updating while a node is down. The node is shown as down and
// recovers.
func TestPageOfTheDemo(t *testing.T) {
	b := pagetest.Open(t)
	d := startDemo(t, false)
	b.Scheme("light", "no-preference")
	b.Visit(d.url(portPage)+"/", 1280, 800)
	nodeIs := func(name, status string) string { // for both outboxes and both inboxes
		return fmt.Sprintf(`document.querySelectorAll('[data-node="%s"][data-status="%s"]').length === 4`, name, status)
	}
	for i := range d.nodes {
		b.Want("a node", nodeIs(d.nodeName(i), "ok"))
	}
	b.Want("the leader", `/is the leader/.test(document.querySelector('#relay-status').textContent)`)
	more := func() {
		t.Helper()
		b.Run(pagetest.Eval(`window.count = Number(document.querySelector('#points-count').textContent)`))
		b.Want("new reports", `Number(document.querySelector('#points-count').textContent) >= window.count + 3`)
		b.Want("deliveries", `document.querySelector('.from .end.moving') && document.querySelector('.to .end.moving')`)
	}
	more()
	b.Shot("demo")

	if _, err := d.client.Change(t.Context(), manager.Stop, "n2"); err != nil { // unlike Kill, Stop does not restart it
		t.Fatal(err)
	}
	stopped := time.Now()
	b.Want("a node that is down", nodeIs("n2", "down"))
	if took := time.Since(stopped); hasMachineAlone() && took > downWithin {
		t.Errorf("the stopped node was shown as down after %s, want %s", took, downWithin)
	}
	more()
	b.Want("deliveries that avoid n2", `!document.querySelector('.end.moving[data-node="n2"]')`)
	b.Shot("demo-without-n2")
	if _, err := d.client.Change(t.Context(), manager.Start, "n2"); err != nil {
		t.Fatal(err)
	}
	b.Want("the node again", nodeIs("n2", "ok"))
	more()
	b.WantClean(d.url(portPage))

	b.Visit(d.url(d.nodePort(0))+"/", 1280, 800)
	b.Want("the same diagram on the node's own page", nodeIs("n3", "ok")+` && document.querySelector('.end.moving')`)
	b.Want("a chart with the earlier deliveries", `document.querySelector('#traffic [data-series="1"]')`)
	b.Shot("demo-node")
}

// The page counts the unread reports of a destroyed node as missing, until its replacement has received them.
func TestPageShowsThatADestroyedNodeLosesNothing(t *testing.T) {
	t.Parallel()
	relayBinary(t) // build first, because the browser's lifetime is limited
	b := pagetest.Open(t)
	d := startDemo(t, false)
	if !d.retainsFiles() {
		t.Skip("the file system has no extended attributes")
	}
	b.Scheme("light", "no-preference")
	b.Visit(d.url(portPage)+"/", 1280, 800)
	var destroying sync.WaitGroup
	defer destroying.Wait()
	destroying.Go(func() { d.destroy("n2") })
	const missing = `Number(document.querySelector('#missing-count').textContent)`
	b.Want("missing reports", missing+` > 0`)
	b.Shot("demo-missing")
	destroying.Wait()
	b.Want("no missing report", missing+` === 0`)
	b.Shot("demo-refilled")
}
