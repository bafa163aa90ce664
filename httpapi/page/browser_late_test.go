package page

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/pagetest"
)

// holdRows keeps the requests for rows in flight until the test settles the promises in window.held.
const holdRows = `{
  const send = fetch;
  window.held = [];
  window.fetch = (url, options) => url.pathname.endsWith('/rows.json') ? new Promise((resolve, reject) => held.push({ resolve, reject })) : send(url, options);
}`

// Opening a site requests its last report. That request can end after the user's query.
func TestLateResponseDoesNotReplaceAQueriedSite(t *testing.T) {
	b, s := pagetest.Open(t), newShopsNetwork(5)
	s.siteReports = map[string]NodeReport{"shop-3": {Spools: []httpapi.Spool{{Name: "prices", Kind: httpapi.KindInbox}}}}
	b.Visit(s.serve(t, nil)+"#sites", 1400, 900)
	b.Run(pagetest.Eval(holdRows))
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
