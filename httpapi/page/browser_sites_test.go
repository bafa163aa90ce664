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

// fill replaces the text of an input.
func fill(b *pagetest.Browser, selector, value string) {
	b.Want(selector, `document.querySelector('`+selector+`')`)
	b.Run(pagetest.Eval(`Object.assign(document.querySelector('` + selector + `'), { value: '` + value + `' }).dispatchEvent(new Event('input'))`))
}

// Nothing changes before the operator has seen the result of a dry run and confirmed it.
func TestPageInvitesChangesAndRevokes(t *testing.T) {
	b, s := pagetest.Open(t), newShopsNetwork(5)
	wantChanges := func(n int) {
		t.Helper()
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(s.changes) != n {
			t.Fatalf("want %d changes, got %q", n, s.changes)
		}
	}
	addr := s.serve(t, nil)
	b.Scheme("light", "reduce")
	b.Visit(addr+"#sites", 390, 800)
	press(b, "#sites", "Invite")
	fill(b, "#site-name", "shop-6")
	fill(b, "#send", "sales, alarms")
	fill(b, "#collect", "prices")
	click(b, "#dialog .check input")
	b.Shot("invite-form")
	press(b, "#dialog", "Continue")
	b.Want("the plan, with the warning as text", text("#dialog", `sends to sales, alarms; collects prices \(replace\).*n1:10088.*<b>alarms<`))
	wantChanges(0)
	press(b, "#dialog", "Create the invitation")
	b.Want("the invitation", `document.querySelector('#invitation')?.value.startsWith('bucket-relay-invite-1:') && document.querySelector('#dialog').open`)
	b.Shot("invite-result")
	press(b, "#dialog", "Close")
	wantChange(t, b, s, "invite shop-6 [sales alarms] [prices] map[prices:[replace]]")
	b.Want("no invitation in the document", `!document.querySelector('#invitation')`)

	const row = `#sites [data-name="shop-3"]`
	click(b, row+" summary")
	press(b, row, "Change")
	press(b, "#dialog", "Continue")
	b.Want("no empty change", text("#dialog", `Nothing has been changed`))
	fill(b, "#send", "forbidden")
	press(b, "#dialog", "Continue")
	b.Want("the node's objection", text("#dialog", `too many scopes`))
	fill(b, "#send", "alarms")
	click(b, "#dialog .check input")
	press(b, "#dialog", "Continue")
	b.Want("the effect", text("#dialog", `Before: sends to sales.*After: sends to alarms.*ends at once`))
	wantChanges(1)
	press(b, "#dialog", "Change the site")
	wantChange(t, b, s, "set [shop-3] [alarms] [sales] [] [] map[prices:[replace]] map[]")

	press(b, row, "Revoke")
	b.Want("the fate of the files", text("#dialog", `Files for prices on shop-3 wait.*30 files.*invite shop-3 --replace`))
	b.Shot("revoke")
	wantChanges(2)
	press(b, "#dialog", "Revoke the site")
	wantChange(t, b, s, "revoke [shop-3]")
	b.WantClean(addr)
}

func TestPageMarksLateSites(t *testing.T) {
	b := pagetest.Open(t)
	b.Visit(newLateShopsNetwork().serve(t, nil)+"#sites", 1400, 900)
	wantSites(b, "shop-4,shop-2,shop-5")
	b.Want("a late site", text(`#sites [data-name="shop-5"]`, `late\s+shop-5.*expected file missing: stock`))
	b.Want("a silent site", text(`#sites [data-name="shop-2"]`, `silent\s+shop-2.*expected file missing: stock`))
	b.Shot("shops-late")
}
