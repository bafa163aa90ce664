package page

import (
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"

	"github.com/bucket-relay/bucket-relay/httpapi/pagetest"
)

const allUp = `document.querySelectorAll('[data-node][data-state="up"]').length === 3`

// The page reflects node failures and gaps in the data.
func TestPageInABrowser(t *testing.T) {
	b, s := pagetest.Open(t), newFixture(t, "n1", "n2", "n3")
	b.Scheme("light", "no-preference")
	b.Visit(s.addr, 1280, 800)

	b.Want("the nodes", allUp)
	b.Want("the leader", `document.querySelector('[data-node="n1"]').dataset.leader === 'true'`)
	b.Want("the nodes' own pages", `document.querySelectorAll('#nodes a[href^="//127.0.0.1:"]').length === 3`)
	b.Want("the history", `Number(document.querySelector('#points-count').textContent) >= 60`)
	for _, series := range []string{"1", "5", "15"} {
		b.Want("the line", `document.querySelector('#chart [data-series="`+series+`"]').getAttribute('d').length > 500`)
	}
	b.Want("no banner", `document.querySelector('#banner').hidden`)
	b.Run(pagetest.Eval(`window.before = document.querySelector('#chart [data-series="1"]').getAttribute('d')`))
	b.Want("points that move", `window.before !== document.querySelector('#chart [data-series="1"]').getAttribute('d')`)
	b.Want("deliveries", `document.querySelector('[data-flow]')`)
	b.Shot("light")
	b.Scheme("dark", "no-preference")
	b.Shot("dark")

	s.relay.Hang("n2")
	s.relay.Lead("")
	s.relay.Queue("n3", "visualize", 12, "")
	b.Want("a grey node", `document.querySelector('[data-node="n2"]').dataset.state === 'down'`)
	b.Want("the node's status text", `/down since \d\d:\d\d:\d\d/.test(document.querySelector('[data-node="n2"]').textContent)`)
	b.Want("no leader", `/No leader/.test(document.querySelector('#relay').textContent)`)
	b.Want("the queued files", `/12 files waiting/.test(document.querySelector('.rp-notes').textContent)`)
	b.Shot("dark-failure")
	b.Scheme("light", "no-preference")
	b.Shot("light-failure")

	s.relay.Resume("n2")
	s.relay.Lead("n3")
	s.relay.Queue("n3", "visualize", 0, "")
	b.Want("all nodes again", allUp)
	b.Want("the new leader", `document.querySelector('[data-node="n3"]').dataset.leader === 'true'`)

	s.pause(true)
	b.Want("the banner", `/No data for \d+ s/.test(document.querySelector('#banner').textContent) && !document.querySelector('#banner').hidden`)
	b.Shot("light-silent")
	s.pause(false)
	b.Want("no banner", `document.querySelector('#banner').hidden`)

	b.Run(chromedp.MouseEvent(input.DispatchMouseEventTypeMouseMoved, 300, 400))
	b.Want("the time under the mouse", `/at \d\d:\d\d:\d\d/.test(document.querySelector('#chart .when').textContent)`)
	b.Shot("light-hover")
	b.WantClean(s.addr)
}

// On a narrow screen the page does not scroll horizontally. With reduced motion, routes are
// highlighted instead of animated.
func TestPageOnAPhone(t *testing.T) {
	b, s := pagetest.Open(t), newFixture(t, "n1", "n2", "n3")
	b.Scheme("light", "reduce")
	b.Visit(s.addr, 360, 800)
	b.Want("the nodes", allUp)
	b.Want("no horizontal overflow", `document.documentElement.scrollWidth <= 360`)
	b.Want("a highlighted route", `document.querySelector('path[data-flow]')`)
	b.Want("no dots", `!document.querySelector('circle[data-flow]')`)
	b.Shot("phone-light")
	s.relay.Kill("n1")
	s.relay.Queue("n2", "gateway", 4321, "visualize_n1: its node is unreachable")
	b.Want("a grey node", `document.querySelector('[data-node="n1"]').dataset.state === 'down'`)
	b.Want("the queued files", `/4321 files waiting/.test(document.querySelector('.rp-notes').textContent)`)
	b.Want("no horizontal overflow", `document.documentElement.scrollWidth <= 360`)
	b.Scheme("dark", "reduce")
	b.Shot("phone-dark")
	b.WantClean(s.addr)
}
