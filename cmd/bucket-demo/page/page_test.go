package page

import (
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"

	"github.com/bucket-relay/bucket-relay/httpapi/page/pagetest"
)

const (
	allUp   = `/3 of 3 nodes up/.test(document.querySelector('#relay-status').textContent)`
	flowing = `document.querySelector('.edge.moving')`
)

// The page reflects node failures and gaps in the data.
func TestPageInABrowser(t *testing.T) {
	b, s := pagetest.Open(t), newFixture(t, "n1", "n2", "n3")
	b.Scheme("light", "no-preference")
	b.Visit(s.addr, 1280, 800)

	b.Want("the nodes", allUp)
	b.Want("the leader", `/n1 is the leader/.test(document.querySelector('#relay-status').textContent)`)
	b.Want("the nodes' own pages", `document.querySelectorAll('#nodes a[href^="//127.0.0.1:"]').length === 3`)
	b.Want("the history", `Number(document.querySelector('#points-count').textContent) >= 60`)
	for _, series := range []string{"1", "2", "3"} {
		b.Want("the line", `document.querySelector('#chart [data-series="`+series+`"]').getAttribute('d').length > 500`)
	}
	b.Want("no banner", `document.querySelector('#banner').hidden`)
	b.Run(pagetest.Eval(`window.before = document.querySelector('#chart [data-series="1"]').getAttribute('d')`))
	b.Want("points that move", `window.before !== document.querySelector('#chart [data-series="1"]').getAttribute('d')`)
	b.Want("deliveries", flowing)
	b.Shot("light")
	b.Scheme("dark", "no-preference")
	b.Shot("dark")

	s.relay.setDown("n2", true)
	b.Want("the outbox and the inbox of the node are down", `document.querySelectorAll('[data-node="n2"][data-status="down"]').length === 2`)
	b.Want("the number of nodes", `/2 of 3 nodes up/.test(document.querySelector('#relay-status').textContent)`)
	b.Shot("dark-failure")
	b.Scheme("light", "no-preference")
	s.relay.setDown("n2", false)
	b.Want("all nodes again", allUp)

	s.pause(true)
	b.Want("the banner", `/No data for \d+ s/.test(document.querySelector('#banner').textContent) && !document.querySelector('#banner').hidden`)
	b.Shot("light-silent")
	s.pause(false)
	b.Want("no banner", `document.querySelector('#banner').hidden`)

	b.Run(chromedp.MouseEvent(input.DispatchMouseEventTypeMouseMoved, 600, 260))
	b.Want("the time under the mouse", `/at \d\d:\d\d:\d\d/.test(document.querySelector('#chart .when').textContent)`)
	b.Shot("light-hover")
	b.WantClean(s.addr)
}

// On a narrow screen the page does not scroll horizontally. With reduced motion, the edges
// are not animated.
func TestPageOnAPhone(t *testing.T) {
	b, s := pagetest.Open(t), newFixture(t, "n1", "n2", "n3")
	b.Scheme("light", "reduce")
	b.Visit(s.addr, 360, 800)
	b.Want("the nodes", allUp)
	b.Want("no horizontal overflow", `document.documentElement.scrollWidth <= 360`)
	b.Want("no animation", flowing+` && getComputedStyle(document.querySelector('.edge.moving .files')).animationName === 'none'`)
	b.Shot("phone-light")
	b.Scheme("dark", "reduce")
	b.Shot("phone-dark")
	b.WantClean(s.addr)
}
