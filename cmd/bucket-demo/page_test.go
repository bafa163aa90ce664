package main

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-demo/manager"
	"github.com/bucket-relay/bucket-relay/httpapi/pagetest"
)

// greyWithin is how long a killed node may still be shown as up.
const greyWithin = 2 * time.Second

// hasMachineAlone reports whether no other tests are running. Time limits are enforced only then.
func hasMachineAlone() bool { return os.Getenv("BUCKET_RELAY_FULL") == "1" }

// With a real demo, the chart keeps updating while a node is down. The node turns grey and
// recovers.
func TestPageOfTheDemo(t *testing.T) {
	b := pagetest.Open(t)
	d := startDemo(t, false)
	b.Scheme("light", "no-preference")
	b.Visit(d.url(portPage)+"/", 1280, 800)
	nodeIs := func(name, state string) string {
		return fmt.Sprintf(`document.querySelector('[data-node="%s"]')?.dataset.state === '%s'`, name, state)
	}
	for i := range d.nodes {
		b.Want("a node", nodeIs(d.nodeName(i), "up"))
	}
	b.Want("the leader", `document.querySelectorAll('[data-node][data-leader="true"]').length === 1`)
	more := func() {
		t.Helper()
		b.Run(pagetest.Eval(`window.count = Number(document.querySelector('#points-count').textContent)`))
		b.Want("new reports", `Number(document.querySelector('#points-count').textContent) >= window.count + 3`)
		b.Want("deliveries", `document.querySelector('[data-flow]')`)
	}
	more()
	b.Shot("demo")

	if _, err := d.client.Change(t.Context(), manager.Stop, "n2"); err != nil { // unlike Kill, Stop does not restart it
		t.Fatal(err)
	}
	b.Want("a grey node", nodeIs("n2", "down"))
	more()
	b.Run(pagetest.Eval(`window.ways = [];
		new MutationObserver((all) => all.forEach((m) => m.addedNodes.forEach((n) => n.dataset?.flow && window.ways.push(n.dataset.flow))))
			.observe(document.body, { subtree: true, childList: true })`))
	more()
	b.Want("deliveries that avoid n2", `window.ways.length > 0 && !window.ways.some((w) => w.includes('n2'))`)
	b.Shot("demo-without-n2")
	if _, err := d.client.Change(t.Context(), manager.Start, "n2"); err != nil {
		t.Fatal(err)
	}
	b.Want("the node again", nodeIs("n2", "up"))

	killed := time.Now()
	d.kill("n3")
	b.Want("a grey node", nodeIs("n3", "down"))
	if took := time.Since(killed); hasMachineAlone() && took > greyWithin {
		t.Errorf("the killed node was grey after %s, want %s", took, greyWithin)
	} else {
		t.Logf("the killed node was grey after %s", took)
	}
	b.Want("the node again", nodeIs("n3", "up"))
	more()
	b.WantClean(d.url(portPage))
}
