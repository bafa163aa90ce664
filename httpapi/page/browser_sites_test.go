package page

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/bucket-relay/bucket-relay/httpapi/pagetest"
)

// wantSites waits until the list of sites starts with the given names, which are separated by commas.
func wantSites(b *pagetest.Browser, names string) {
	b.Want("the sites "+names, `([...document.querySelectorAll('#sites details')].map((e) => e.dataset.name).join() + ',').startsWith('`+names+`,')`)
}

func TestPageOfSites(t *testing.T) {
	b := pagetest.Open(t)
	b.Scheme("light", "reduce")
	for _, sites := range []int{5, 200} {
		addr := newShopsNetwork(sites).serve(t, nil)
		b.Visit(addr, 1400, 900)
		b.Want("the clusters", drawn)
		b.Want("known rates and no ids", `!`+text("main", `rate unknown|≈|prices-0|sales-0`))
		b.Want("one number of queued files", text("#summary", `Queued\s+30\s+30 of them at sites`)+` && `+text("#queued", `^30 queued`)+` && `+text("#clusters", `30 files queued`))
		for _, view := range []string{"overview", "sites"} {
			click(b, "#view-"+view)
			if view == "sites" {
				wantSites(b, "shop-4,shop-2,shop-1")
			}
			for _, width := range []int64{390, 1400} {
				b.Run(chromedp.EmulateViewport(width, 900))
				b.Want("no horizontal overflow", `document.documentElement.scrollWidth <= innerWidth`)
				b.Want("sites in the first screen", `document.querySelector('#sites .rows').getBoundingClientRect().top < 450`)
				b.Shot(fmt.Sprintf("shops-%d-%s-%d", sites, view, width))
			}
		}
		press(b, "#sites .titles", "Backlog")
		wantSites(b, "shop-3")
		press(b, "#sites .titles", "Site")
		press(b, "#sites .titles", "Site")
		wantSites(b, fmt.Sprint("shop-", sites))
		b.Run(chromedp.SendKeys("#site-search", "revoked"))
		b.Want("one site", text("#sites", `1 of \d+ sites.*revoked\s+shop-4`))
		b.Run(pagetest.Eval(`history.back()`))
		b.Want("the overview", `document.querySelector('#diagram').checkVisibility() && !document.querySelector('#sites').checkVisibility()`)
		press(b, `.problem[data-id="site site2"]`, "Details")
		b.Want("the site of a problem", text("#sites", `shop-2.*Query the site`))
	}
}
