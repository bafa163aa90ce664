package page

import (
	"fmt"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/page/pagetest"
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
	click(b, "#view-overview")
	b.Want("the same in the overview", text("#summary", `Sites ok\s+2 of 5`)+` && `+text("#diagram", `shop-5\s+site late`))
	b.Shot("shops-late-overview")
}

func TestPageReadsTypedOptionsAndWarnsOfUnknownClusters(t *testing.T) {
	b, s := pagetest.Open(t), newShopsNetwork(5)
	b.Scheme("light", "reduce")
	b.Visit(s.serve(t, nil)+"#sites", 390, 800)
	b.Want("the list", text("#sites", "shop-1"))
	b.Want("Log out beside the title", `(() => {
		const button = Object.assign(document.querySelector('#logout'), { hidden: false });
		return button.getBoundingClientRect().top < document.querySelector('h1').getBoundingClientRect().bottom;
	})()`)
	press(b, "#sites", "Invite")
	fill(b, "#site-name", "shop-6")
	fill(b, "#send", "sales,processed")
	press(b, "#dialog", "Continue")
	b.Want("no option for an outbox", text("#dialog", `only an inbox has that option`))
	fill(b, "#send", "sales")
	fill(b, "#collect", "prices,by-sender")
	fill(b, "#collect", "prices,replace, returns,processed")
	b.Shot("invite-options")
	press(b, "#dialog", "Continue")
	b.Want("the options", text("#dialog", `collects prices \(replace\), returns \(processed\)\..*cluster returns does not exist yet`))
	press(b, "#dialog", "Cancel")

	const row = `#sites [data-name="shop-3"]`
	click(b, row+" summary")
	press(b, row, "Change")
	fill(b, "#send", "sales, alarm")
	fill(b, "#collect", "prices,processed,replce")
	press(b, "#dialog", "Continue")
	b.Want("the warnings", text("#dialog", `prices \(processed\).*cluster alarm does not exist.*cluster replce does not exist`)+` && !`+text("#dialog", `cluster (sales|prices) does`))
	b.Shot("change-warnings")
}

func TestPageSetsTheOptionsOfAnOutbox(t *testing.T) {
	b, s := pagetest.Open(t), newShopsNetwork(5)
	s.sites[2].Rights.SendOptions = map[string]map[string]string{"sales": {"ordered": "true", "send_window": "22:00-06:00"}}
	b.Visit(s.serve(t, nil)+"#sites", 1400, 900)
	const row = `#sites [data-name="shop-3"]`
	b.Want("the options", text(row, `sales \(ordered, send_window=22:00-06:00\)`))
	click(b, row+" summary")
	press(b, row, "Change")
	fill(b, "#rate-sales", "200KB/s")
	click(b, "#dialog [name=ordered]")
	b.Shot("change-outbox")
	press(b, "#dialog", "Continue")
	press(b, "#dialog", "Change the site")
	wantChange(t, b, s, "set [shop-3] map[sales:map[ordered: rate:200KB/s]]")

	press(b, "#sites", "Invite")
	fill(b, "#site-name", "shop-6")
	fill(b, "#send", "sales")
	click(b, "#dialog .outbox summary")
	fill(b, "#rate-sales", "1MB/s")
	press(b, "#dialog", "Continue")
	b.Want("the rate", text("#dialog", `sends to sales \(rate=1MB`))
	press(b, "#dialog", "Create the invitation")
	b.Want("a command that starts the site", text("#dialog", `join --start`))
}

func TestPageCountsTheFilesForASiteThatLeaves(t *testing.T) {
	b, s := pagetest.Open(t), newShopsNetwork(5)
	id := s.sites[1].Collectors[0]
	s.nodes[0].Queues = append(s.nodes[0].Queues, httpapi.Queue{
		Queue: "prices@" + id, Cluster: "prices", Collector: id, Files: 1, Retained: httpapi.Retained{Files: 3},
	})
	b.Visit(s.serve(t, nil)+"#sites", 1400, 900)
	const row = `#sites [data-name="shop-2"]`
	click(b, row+" summary")
	for _, button := range []string{"Revoke", "Remove"} {
		press(b, row, button)
		b.Want("the files in "+button, text("#dialog", button+`.*have 1 file queued for the site.*retain 3 files`))
		b.Shot("files-" + button)
		press(b, "#dialog", "Cancel")
	}
}

func TestPageShowsAQueriedSiteUntilItsRightsChange(t *testing.T) {
	b, s, earlier := pagetest.Open(t), newShopsNetwork(5), time.Now().Add(-9*time.Minute)
	s.siteReports = map[string]NodeReport{"shop-3": {
		Spools: []httpapi.Spool{
			{Name: "out", Kind: httpapi.KindOutbox},
			{Name: "unused", Kind: httpapi.KindInbox, Inbox: &httpapi.InboxCounts{LastFile: &earlier}},
			{Name: "used", Kind: httpapi.KindInbox, Inbox: &httpapi.InboxCounts{LastFile: &earlier, Published: 1}},
		},
		Queues: []httpapi.Queue{{Spool: "out", Queue: "sales@sales-68c9", Cluster: "sales", Collector: "sales-68c9", CollectorName: "sales on h2", Files: 1, Status: httpapi.StatusStuck}},
	}}
	b.Visit(s.serve(t, nil)+"#sites", 1400, 900)
	const row = `#sites [data-name="shop-3"]`
	click(b, row+" summary")
	press(b, row, "Query the site")
	b.Want("names and times", text(row, `sales on h2.*inbox unused\s+no file for \d+ min.*inbox used\s+last file \d+ min ago`))
	b.Shot("queried")
	press(b, row, "Move")
	b.Want("the name in the dialog", text("#dialog", `queued for sales on h2`))
	press(b, "#dialog", "Cancel")
	b.Run(pagetest.Eval(`{ const row = document.querySelector('` + row + `'); row.show({ ...row.item, rights: {} }, ...row.firstChild.children) }`))
	b.Want("the last report in place of the response", `!`+text(row, `inbox unused|As the site responded`))
}

func TestPageListsUnusedInvitations(t *testing.T) {
	b, s := pagetest.Open(t), newShopsNetwork(5)
	s.rights = fsm.Table{Revoked: []string{"c3"}, Grants: []fsm.Grant{
		{Token: "a1", Site: "shop-8", LifetimeMS: 1000}, {Token: "b2", Site: "expired", ExpiresMS: 1},
		{Token: "c3", Site: "revoked", LifetimeMS: 1000}, {Token: "token1", Site: "shop-1", LifetimeMS: 1000},
	}}
	b.Visit(s.serve(t, nil)+"#sites", 1400, 900)
	b.Want("only the unused invitation", text("#invitations", `^invited\s+shop-8.*token revoke a1\.$`))
	for _, width := range []int64{1400, 390} {
		b.Run(chromedp.EmulateViewport(width, 900), pagetest.Eval(`document.querySelector('#logout').style.setProperty('display', 'block', 'important')`))
		b.Want("no horizontal overflow", `document.documentElement.scrollWidth <= innerWidth`)
		b.Shot(fmt.Sprint("invitations-", width))
	}
}

func TestPageReplacesADeviceAndOffersClusters(t *testing.T) {
	b, s := pagetest.Open(t), newShopsNetwork(5)
	addr := s.serve(t, nil)
	b.Visit(addr+"#sites", 1400, 900)
	const row = `#sites [data-name="shop-3"]`
	click(b, row+" summary")
	press(b, row, "Change")
	b.Want("only the clusters that the site lacks", text("#send-choices", "prices")+` && !`+text("#send-choices", "sales"))
	b.Shot("change-choices")
	press(b, "#send-choices", "+ prices")
	fill(b, "#collect", "prices, sa")
	click(b, "#collect-choices button")
	b.Want("both choices", `document.querySelector('#send').value === 'sales, prices' && document.querySelector('#collect').value === 'prices, sales'`)
	press(b, "#dialog", "Cancel")

	press(b, row, "Replace device")
	press(b, "#dialog", "Continue")
	b.Want("the consequences", text("#dialog", `locked out at once.*last reported 30 files`))
	press(b, "#dialog", "Replace the device")
	b.Want("the invitation", `document.querySelector('#invitation')?.value.startsWith('bucket-relay-invite-1:')`)
	press(b, "#dialog", "Close")
	wantChange(t, b, s, "invite a new device for shop-3 [] [] map[]")
	b.WantClean(addr)
}

func TestPageFindsTheNewestVersionFirst(t *testing.T) {
	b := pagetest.Open(t)
	b.Visit(newShopsNetwork(5).serve(t, nil), 1400, 900)
	b.Want("the page", drawn)
	b.Run(pagetest.Eval(`document.querySelector('#name').value = 'daily.csv'; document.querySelector('#search button').click()`))
	b.Want("the newest version", text("#steps", `^\s*n1\s+was picked up from outbox day-30\s+n1\s+was published in the inbox of day-30\s`))
	b.Want("no clipped steps", `(({ scrollHeight, clientHeight }) => scrollHeight <= clientHeight)(document.querySelector('#steps'))`)
	press(b, "#steps", "Show 20 more steps")
	b.Want("the oldest version last", text("#steps", `day-1\s*$`))
}
