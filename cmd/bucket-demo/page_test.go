package main

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-demo/manager"
	"github.com/bucket-relay/bucket-relay/httpapi/page/pagetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

const (
	readyWithin = 10 * time.Second // how long the demo may take to start
	downWithin  = 2 * time.Second  // how long a stopped node may still be shown as up
)

// nodeIs returns an expression that is true if both outboxes and both inboxes of a node have the status.
func nodeIs(name, status string) string {
	return fmt.Sprintf(`document.querySelectorAll('[data-node="%s"][data-status="%s"]').length === 4`, name, status)
}

func TestDemoStartsSoon(t *testing.T) {
	tier.Measured(t)
	for _, static := range []bool{false, true} {
		d := startDemo(t, static)
		if d.startup > readyWithin {
			t.Errorf("static %t: startup took %s, want at most %s", static, d.startup, readyWithin)
		}
		d.stop()
	}
}

func TestPageShowsAStoppedNodeSoon(t *testing.T) {
	b := pagetest.OpenMeasured(t)
	d := startDemo(t, false)
	b.Scheme("light", "no-preference")
	b.Visit(d.url(portPage)+"/", 1280, 800)
	for i := range d.nodes {
		b.Want("a node", nodeIs(d.nodeName(i), "ok"))
	}
	if _, err := d.client.Change(t.Context(), manager.Stop, "n2"); err != nil {
		t.Fatal(err)
	}
	stopped := time.Now()
	b.Want("a node that is down", nodeIs("n2", "down"))
	if took := time.Since(stopped); took > downWithin {
		t.Errorf("the stopped node was shown as down after %s, want %s", took, downWithin)
	}
}

// With a real demo, the chart keeps updating while a node is down. The node is shown as down and
// recovers.
func TestPageOfTheDemo(t *testing.T) {
	b := pagetest.Open(t)
	d := startDemo(t, false)
	b.Scheme("light", "no-preference")
	b.Visit(d.url(portPage)+"/", 1280, 800)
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
	b.Want("a node that is down", nodeIs("n2", "down"))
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
