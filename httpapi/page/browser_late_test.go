package page

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/page/pagetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// holdRequests keeps the requests for a path in flight until the test settles the promises in window.held.
func holdRequests(b *pagetest.Browser, path string) {
	b.Run(pagetest.Eval(`{
  const send = fetch;
  window.held = [];
  window.fetch = (url, options) => url.pathname.endsWith('` + path + `') ? new Promise((resolve, reject) => held.push({ resolve, reject })) : send(url, options);
}`))
}

// Opening a site requests its last report. That request can end after the user's query.
func TestLateResponseDoesNotReplaceAQueriedSite(t *testing.T) {
	b, s := pagetest.Open(t), newShopsNetwork(5)
	s.siteReports = map[string]NodeReport{"shop-3": {Spools: []httpapi.Spool{{Name: "prices", Kind: httpapi.KindInbox}}}}
	b.Visit(s.serve(t, nil)+"#sites", 1400, 900)
	holdRequests(b, "/rows.json")
	const row = `#sites [data-name="shop-3"]`
	click(b, row+" summary")
	b.Want("two requests in flight", `held.length >= 2`)
	press(b, row, "Query the site")
	b.Want("the site's response", text(row, `inbox prices`))

	// The page handles a settled promise before the timer fires.
	b.Run(pagetest.Eval(`held.pop().resolve({ ok: true, json: () => ({ rows: [], from: 0, total: 0 }) }); setTimeout(() => window.responded = true)`))
	b.Want("no change after a late response", `window.responded && `+text(row, `inbox prices`))
	b.Run(pagetest.Eval(`held.pop().reject(new Error('timeout')); setTimeout(() => window.failed = true)`))
	b.Want("no change after a late error", `window.failed && !`+text(row, `Cannot load`))
}

func TestViewShowsOnlyItsLatestRequest(t *testing.T) {
	tier.Full(t)
	const site = `#sites [data-name="shop-3"]`
	for name, tc := range map[string]struct {
		network        *fakeNetwork
		fragment, path string
		open, request  func(b *pagetest.Browser)
		result, body   string // the selector of the result, and a response
	}{
		"site": {
			network: newShopsNetwork(5), fragment: "#sites", path: "/site.json",
			open:    func(b *pagetest.Browser) { click(b, site+" summary") },
			request: func(b *pagetest.Browser) { press(b, site, "Query the site") },
			result:  site, body: `{ rows: [], from: 0, total: 0 }`,
		},
		"search": {
			network: newStuckNetwork(), path: "/v1/trace",
			open: func(b *pagetest.Browser) {
				b.Want("the clusters", drawn)
				b.Run(pagetest.Eval(`document.querySelector('#name').value = 'picture.jpg'`))
			},
			request: func(b *pagetest.Browser) { click(b, "#search button") },
			result:  "#trace-title", body: `{ steps: [], nodes: [] }`,
		},
		"recent files": {
			network: newStuckNetwork(), path: "/v1/trace",
			open: func(b *pagetest.Browser) {
				b.Want("the clusters", drawn)
				press(b, ".tabs", "Recent files")
				b.Want("the recent files", `document.querySelector('#last-steps b')`)
			},
			request: func(b *pagetest.Browser) { press(b, "div:has(> #last-steps)", "Refresh") },
			result:  "#last-steps", body: `{ steps: [] }`,
		},
		"dead letters": {
			network: newStuckNetwork(), path: "/v1/dead",
			open: func(b *pagetest.Browser) {
				press(b, "#problems", "Review")
				b.Want("the dead letters", `document.querySelector('.letters li')`)
			},
			request: func(b *pagetest.Browser) { press(b, "#dead", "Filter") },
			result:  "#dead", body: `{ dead: [], time: new Date().toISOString() }`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := pagetest.Open(t)
			b.Visit(tc.network.serve(t, nil)+tc.fragment, 1400, 900)
			tc.open(b)
			holdRequests(b, tc.path)
			for range 3 {
				tc.request(b)
			}
			b.Want("three requests in flight", `held.length >= 3`)
			b.Run(pagetest.Eval(`held.pop().reject(new Error('latest error'))`))
			latest := text(tc.result, `latest error`)
			b.Want("the error of the latest request", latest)

			b.Run(pagetest.Eval(`held.pop().resolve({ ok: true, json: () => (` + tc.body + `) }); setTimeout(() => window.responded = true)`))
			b.Want("no change after a late response", `window.responded && `+latest)
			b.Run(pagetest.Eval(`held.pop().reject(new Error('timeout')); setTimeout(() => window.failed = true)`))
			b.Want("no change after a late error", `window.failed && `+latest)
		})
	}
}
