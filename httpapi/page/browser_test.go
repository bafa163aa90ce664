package page

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/page/pagetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
)

const drawn = `document.querySelectorAll('#clusters details').length >= 3`

// text returns an expression that tests the visible text of the first element that matches selector.
func text(selector, pattern string) string {
	return `/` + pattern + `/s.test(document.querySelector('` + selector + `').innerText)`
}

// click clicks the first element that matches selector, once it exists.
func click(b *pagetest.Browser, selector string) {
	b.Want(selector, `document.querySelector('`+selector+`')`)
	b.Run(pagetest.Eval(`document.querySelector('` + selector + `').click()`))
}

// press clicks the first enabled button whose label starts with label. within is a CSS selector for
// the part of the page to search.
func press(b *pagetest.Browser, within, label string) {
	find := `[...document.querySelectorAll('` + within + ` button')].find((b) => b.textContent.startsWith('` + label + `') && !b.disabled)`
	b.Want("the button "+label, find)
	b.Run(pagetest.Eval(find + `.click()`))
}

// wantChange waits until the page has requested a change and closed its dialog.
func wantChange(t *testing.T, b *pagetest.Browser, s *fakeNetwork, change string) {
	t.Helper()
	nodetest.Eventually(t, "the change "+change, func() (bool, string) { return s.hasChange(change), "not requested" })
	b.Want("a closed dialog", `!document.querySelector('#dialog').open`)
}

// A bookmarked URL may contain the token.
func TestPageWithTokenInURL(t *testing.T) {
	b, s := pagetest.Open(t), newStuckNetwork()
	b.Visit(strings.Replace(s.serve(t, nil), "://", "://x:token@", 1), 1280, 800)
	b.Want("the clusters", drawn)
}

// Each network fits a desktop and a phone, in both colour schemes.
func TestPageLayouts(t *testing.T) {
	b := pagetest.Open(t)
	for _, c := range []struct {
		name    string
		network *fakeNetwork
		verdict string
	}{
		{"healthy", newBusyNetwork(), "Everything is working"},
		{"stuck", newStuckNetwork(), "3 problems need attention"},
		{"fleet", newFleetNetwork(1000), "2 problems need attention"},
	} {
		b.Visit(c.network.serve(t, nil), 1280, 800)
		b.Want("the verdict", text("#verdict", c.verdict)+` && `+drawn)
		for device, width := range map[string]int64{"desktop": 1280, "phone": 360} {
			b.Run(chromedp.EmulateViewport(width, 800))
			b.Want("no horizontal overflow", `document.documentElement.scrollWidth <= innerWidth`)
			b.Want("problems in the first screen", `document.querySelector('#problems').getBoundingClientRect().top + scrollY < 200`)
			b.Want("a chart of an hour", `document.querySelector('#traffic .line').getBoundingClientRect().width / document.querySelector('#traffic').clientWidth > 0.75`)
			for _, colours := range []string{"light", "dark"} {
				b.Scheme(colours, "reduce")
				b.Shot(c.name + "-" + device + "-" + colours)
			}
		}
	}
}

func TestPageShowsAllFiguresOfASite(t *testing.T) {
	b, s, now := pagetest.Open(t), newFleetNetwork(1000), time.Now()
	s.sites[0] = httpapi.Site{
		Name: "van", NodeID: "van-id", Version: "v9.8.7", LastContact: now.Add(-3 * time.Hour), Backlog: 4321, Oldest: new(now.Add(-5 * time.Hour)),
		TokenExpires: new(now.Add(100 * time.Hour)), Status: httpapi.StatusStuck, Reason: "no route",
	}
	const figures = `stuck\s+van\s+3 h ago\s+v9.8.7\s+4,321 files queued, oldest 5 h\s+in 4 d\s+no route`
	addr := s.serve(t, nil)
	b.Visit(addr, 1280, 800)
	click(b, "#view-sites")
	b.Want("the figures in the list", text("#sites", figures))
	b.Run(pagetest.Eval(`document.querySelector('#name').value = 'prices.csv'; document.querySelector('#search button').click()`))
	b.Want("the answer", text("#trace-summary", `^Delivered to 3 of 5; waiting for shop-2 \(silent for 3 h\) and shop-5$`))
	b.Want("the saved bytes", text("#steps", `delivered to prices on shop-1 \(a patch saved 5[.\d]*\sMi?B\)`))
	b.Want("the figures in the trace", text("#trace-sites", figures))
	b.Want("the counts of the omitted sites", text("#trace-nodes", `involves 999 more sites.*from 991 more nodes`))
	b.Want("a short list of notes", `document.querySelectorAll('#trace-nodes li').length === 12`)
	b.Shot("fleet-trace")
	b.Run(pagetest.Eval(`document.querySelector('#name').value = 'order.json'; document.querySelector('#search button').click()`))
	b.Want("the outcomes", text("#trace-summary", `^Delivered to 3 of 3; processed at 1; failed at n2 \(exit code 65\); not yet processed at n3$`))
	b.Want("their steps", text("#steps", `was processed at orders on n1.*failed at orders on n2: exit code 65.*not yet processed at orders on n3`))
	b.WantClean(addr)
}

func TestPageShowsRetainedFiles(t *testing.T) {
	b, s := pagetest.Open(t), newHealthyNetwork()
	kept := httpapi.Retained{Files: 1200, OldestS: 250, Failed: 2, FailedName: "<b>a.json", FailedReason: "exit code 65", Remedy: "run `bucket-relay dead ls`"}
	n := &s.nodes[0]
	n.Spools[0].Retained = httpapi.Retained{Files: 1200, OldestS: 250, Failed: 2}
	n.Queues = append(n.Queues, httpapi.Queue{Spool: "camera", Queue: "images@images_a", Cluster: "images", Collector: "images_a", Status: httpapi.StatusOK, Retained: kept})
	s.sites = []httpapi.Site{{Name: "van", NodeID: "van-id", Version: "v0.5.0", Status: httpapi.StatusOK, LastContact: time.Now(), Retained: httpapi.Retained{Files: 30, OldestS: 600}}}
	addr := s.serve(t, nil)
	b.Visit(addr, 1280, 800)
	b.Want("the total", text("#summary", `Queued\s+0\s.*Retained\s+1,230\s+1,228 waiting or running, 2\sfailed, oldest 10 min`))
	click(b, "#tab-nodes")
	click(b, "#nodes summary")
	b.Want("the queue", text("#nodes", `1,200 retained: 1,198 waiting or running, 2\sfailed, oldest 4 min\s+<b>a.json has failed: exit code 65.*dead ls`))
	b.Shot("retained")
	click(b, "#view-sites")
	b.Want("the site", text("#sites", `30 retained: 30 waiting or running, oldest 10 min`))
	b.WantClean(addr)
}

// An operator with 1,000 sites groups and filters them. A site is queried only on request.
func TestPageWithAThousandSites(t *testing.T) {
	b, s := pagetest.Open(t), newFleetNetwork(1000)
	addr := s.serve(t, nil)
	b.Scheme("light", "reduce")
	b.Visit(addr, 1280, 800)
	press(b, "#problems", "List all 27")
	b.Want("the silent sites with relative times", text(".members", `Site depot-259 is silent.*last contact 4 h ago`))
	click(b, "#view-sites")
	b.Want("one page of sites", text("#sites", `1 to 50 of 1,000`))
	b.Want("a small document", `document.querySelectorAll('*').length < 3000`)
	press(b, "#sites .groups", "shop-")
	b.Want("one group", text("#sites", `1 to 50 of 300`))
	b.Run(chromedp.SendKeys("#site-search", "truck-404"))
	b.Want("one site", `document.querySelectorAll('#sites details').length === 1`)
	b.Want("the local time as a tooltip", `document.querySelector('#sites time').title === new Date(document.querySelector('#sites time').dateTime).toLocaleString()`)
	click(b, "#sites summary")
	b.Want("the site's last report", text("#sites .inner", `free space on the disk.*outbox positions`))
	if queried := s.queriedSites(); len(queried) > 0 {
		t.Errorf("sites were queried without a request: %v", queried)
	}
	press(b, "#sites", "Query the site")
	b.Want("the site's pool", text("#sites .inner", `any inbox of tracking.*77 files queued`))
	b.Want("the site's patches", text("#sites .inner", `patches saved 9[.\d]*\sMi?B.*5[.\d]*\sMi?B of previous versions`))
	b.Want("the site's copied directory", text("#sites .inner", `copy of .data.*77 files queued.*2 files not copied`))
	b.Shot("fleet-site")
	click(b, "#view-overview")
	b.Want("the overview", `document.querySelector('#details').checkVisibility()`)
	b.Run(chromedp.SendKeys("#details input.names", "truck-404"))
	b.Want("the lanes of one site", `document.querySelectorAll('.lanes > .lane').length === 2`)
	press(b, ".members", "Remove")
	press(b, "#dialog", "Remove the site")
	wantChange(t, b, s, "remove site259")
	b.WantClean(addr)
}

// An operator acts on the problems, and inspects and changes a cluster.
func TestPageShowsAndChangesNetwork(t *testing.T) {
	b, s := pagetest.Open(t), newStuckNetwork()
	s.nodes[1].Queues[0].BlockedBy = "2026/a.jpg"
	s.nodes[0].Queues[0].Reason += " since 2001-02-03T04:05:06Z"
	s.nodes[0].Spools[1].Name, s.nodes[0].Spools[1].Targets[0].InFlight = "/var/spool/accounting/exports/out", 1
	s.addQueue(2, "archive@vault", 1, 60, spool.Waiting(spool.CodeSendWindow, "outside the send window until Mon 2026-07-06 22:00 CEST", "change send_window"))
	addr := s.serve(t, nil)
	b.Scheme("light", "reduce")
	b.Visit(addr, 1280, 800)
	b.Want("the end of a long path, and an upload without a rate", text(`.lane[data-id="archive"]`, `…\/exports\/out.*sending`))
	b.Want("the dead letters in the diagram", text(`.lane[data-id="images"]`, `stuck 250 dead`))
	const awaitsWindow = `.problem[data-id^="queue archive@vault"]`
	b.Want("no move for files that wait for a window", text(awaitsWindow, `send window.*Details`)+` && !`+text(awaitsWindow, `Move`))
	const stuckQueue = `.problem[data-id^="queue"]`
	b.Want("the stuck queue", text(stuckQueue, `images on n3 are stuck.*243 files queued, oldest 14 min.*set subdirectories: true`))
	b.Want("the pool and the backlog in the diagram", text(`.lane[data-id="orders"]`, `38 queued.*0 of 1 reachable.*38 for any inbox`))
	b.Want("a rate in the diagram", text(`.lane[data-id="images"]`, `420\/min`))
	b.Want("a local time in the reason", `document.querySelector('#problems').innerText.includes(new Date('2001-02-03T04:05:06Z').toLocaleTimeString('en-GB')) && !`+text("#problems", "06Z"))
	press(b, stuckQueue, "Skip")
	press(b, "#dialog", "Skip the file")
	wantChange(t, b, s, "skip 2026/a.jpg in images@images_b of camera")
	press(b, stuckQueue, "Move")
	b.Want("the destinations", text("#to", `any inbox of archive.*images on n1`))
	b.Want("the files that the rules cannot move", text("#dialog", `4 files would stay, because`))
	press(b, "#dialog", "Move 200 files")
	wantChange(t, b, s, "move images@images_b to ")

	press(b, stuckQueue, "Details")
	b.Want("the worst queue is first", text("#clusters .row", `images on n3.*243 files`))
	b.Shot("network-queues-light")
	press(b, "#clusters .row", "Drain")
	b.Want("the number of affected files", text("#dialog", `The 243 files already queued`))
	press(b, "#dialog", "Drain")
	wantChange(t, b, s, "drain images images_b true")
	press(b, "#clusters .row", "Pause")
	press(b, "#dialog", "Pause")
	wantChange(t, b, s, "pause queue images@images_b")
	b.Want("the pause", text("#problems", `queue for images on n3 is paused on n3.*the web page on n1`))
	press(b, "#problems", "Resume")
	wantChange(t, b, s, "resume queue images@images_b")
	press(b, "#clusters .inner", "Set mode")
	b.Run(pagetest.Eval(`document.querySelector('#mode').value = 'all'`))
	press(b, "#dialog", "Set mode")
	wantChange(t, b, s, "mode images all")

	b.Run(pagetest.Eval(`document.querySelector('#name').value = 'picture.jpg'; document.querySelector('#search button').click()`))
	b.Want("the file's location", `/is queued in outbox camera for images_b: its node is unreachable/.test(document.querySelector('#steps .now').textContent)`)
	b.Want("the node that did not respond", `/results from n7 are missing/.test(document.querySelector('#trace-nodes').textContent)`)
	press(b, ".tabs", "Recent files")
	b.Want("the recent files", `/some.jpg was picked up from outbox camera/.test(document.querySelector('#last-steps').textContent)`)
	b.Scheme("dark", "reduce")
	b.Shot("network-found-dark")
	b.WantClean(addr)
}

func TestPageBarShowsProcessedFiles(t *testing.T) {
	b, s := pagetest.Open(t), newHealthyNetwork()
	s.nodes[0].Spools[0].Account = &httpapi.Account{Delivered: 53, Jobs: httpapi.Jobs{Done: 16, ToGo: 35, Failed: 2, PerS: 0.5, LeftS: 70}}
	addr := s.serve(t, nil)
	b.Visit(addr, 1280, 800)
	b.Want("the bar", `document.querySelector('.directory progress')?.value === 30`)
	b.Want("the counts", text(".directory", `16\sof\s53\sjobs\sdone.*2\sfailed.*30.0.min.*left.*53\sof\s53\sfiles\sdelivered`))
	b.WantClean(addr)
}

func TestPageRetriesFilesThatHaveFailedAtWorkers(t *testing.T) {
	b, s := pagetest.Open(t), newHealthyNetwork()
	outbox := &s.nodes[0].Spools[0]
	outbox.Retained = httpapi.Retained{Files: 1, Failed: 1}
	s.dead = []httpapi.DeadFile{{ID: "1", Spool: outbox.Name, Name: "a.avi", Collector: "w1", Reason: "exit code 1", Output: "<b>no</b> `codec`", At: time.Now()}}
	addr := s.serve(t, nil)
	b.Visit(addr, 1280, 800)
	b.Want("the clusters", drawn)
	click(b, "#tab-dead")
	click(b, "#dead summary")
	b.Want("the output as text", text("#dead", `1 file failed at workers.*a.avi.*failed at w1\s+<b>no<.b> .codec.`))
	press(b, "#dead", "Retry 1 file")
	wantChange(t, b, s, "retry at workers 1")
	b.WantClean(addr)
}

// Retrying or removing dead letters applies to the files that match the filter of the displayed
// list. To remove many files, the user must confirm by typing how many there are.
func TestPageChangesDeadLetters(t *testing.T) {
	b, s := pagetest.Open(t), newStuckNetwork()
	addr := s.serve(t, nil)
	b.Scheme("light", "reduce")
	b.Visit(addr, 1280, 800)
	b.Want("the clusters", drawn)
	press(b, "#problems", "Review")
	b.Want("one page of dead letters", `document.querySelectorAll('.letters li').length === 100`)
	b.Run(pagetest.Eval(`document.querySelector('.letters input').click()`))
	press(b, "#dead", "Retry 1 file")
	wantChange(t, b, s, "retry 1")
	b.Run(pagetest.Eval(`document.querySelector('.filter input').value = 'picture-00*'; document.querySelector('.filter button').click()`))
	b.Want("the matching dead letters", `document.querySelectorAll('.letters li').length === 9`)
	s.mu.Lock() // while the unfiltered list is loading, the buttons must still apply to the nine files
	b.Run(pagetest.Eval(`document.querySelector('.filter input').value = ''; document.querySelector('.filter button').click()`))
	b.Run(pagetest.Eval(`document.querySelector('.letters input').click(); document.querySelector('.letters input').click()`))
	press(b, "#dead", "Retry 9 files")
	s.mu.Unlock()
	wantChange(t, b, s, "retry 9")
	b.Run(pagetest.Eval(`document.querySelector('.filter input').value = 'picture-00*'; document.querySelector('.filter button').click()`))
	b.Want("an empty list", `/^No matching files/.test(document.querySelector('#dead [role=status]').textContent)`)
	b.Run(pagetest.Eval(`document.querySelector('.filter input').value = ''; document.querySelector('.filter button').click()`))
	b.Want("a button with the number", `/Remove 240 files/.test(document.querySelector('#dead .danger').textContent)`)
	s.mu.Lock() // add a dead letter that the page has not listed
	late := s.dead[0]
	late.ID, late.At = "d999", time.Now().Add(time.Hour)
	s.dead = append(s.dead, late)
	s.mu.Unlock()
	press(b, "#dead", "Remove 240 files")
	b.Want("a button that is disabled until the number is typed", `document.querySelector('#dialog .danger').disabled`)
	b.Shot("network-remove-light")
	b.Run(chromedp.SendKeys("#typed", "240"+kb.Enter))
	wantChange(t, b, s, "remove 240")
	b.Want("the dead letter that was added later", `/^1 file as of/.test(document.querySelector('#dead [role=status]').textContent)`)
	b.WantClean(addr)
}

func TestPageOnAPhoneByKeyboard(t *testing.T) {
	b, s := pagetest.Open(t), newStuckNetwork()
	addr := s.serve(t, nil)
	b.Scheme("dark", "reduce")
	b.Visit(addr, 360, 800)
	b.Want("the clusters", drawn)
	b.Run(pagetest.Eval(`document.querySelector('#search button').focus()`), chromedp.KeyEvent(kb.Tab))
	b.Want("no emphasis on a move that is not the remedy", `!document.activeElement.classList.contains('main')`)
	b.Want("the first action of the first problem", `/^Move/.test(document.activeElement.textContent)`)
	b.Run(chromedp.KeyEvent(kb.Enter))
	b.Want("the dialog", `document.querySelector('#dialog').open && document.querySelector('#dialog').contains(document.activeElement)`)
	b.Want("no horizontal overflow", `document.documentElement.scrollWidth <= 360`)
	b.Shot("network-phone-dialog-dark")
	b.Run(chromedp.KeyEvent(kb.Escape))
	b.Want("the focus returns to the button", `!document.querySelector('#dialog').open && /^Move/.test(document.activeElement.textContent)`)
	b.WantClean(addr)
}

// A viewer with only the read right sees a notice and no buttons for changes.
func TestPageWithReadOnlyToken(t *testing.T) {
	b, s := pagetest.Open(t), newStuckNetwork()
	s.sites = newShopsNetwork(1).sites
	addr := s.serve(t, func(_ *http.Request, right httpapi.Right, _ string) error {
		if right == httpapi.RightOperate {
			return httpapi.ErrForbidden
		}
		return nil
	})
	b.Visit(addr, 1280, 800)
	b.Want("the clusters", drawn)
	const noChanges = `![...document.querySelectorAll('button')].some((b) => b.checkVisibility() && /^(Change|Invite|Revoke|Drain|Move|Pause|Retry|Remove|Set mode)/.test(b.textContent))`
	b.Want("the read-only notice", `document.querySelector('#read-only').checkVisibility()`)
	for tab, rows := range map[string]string{"clusters": ".row", "nodes": ".row", "dead": ".letters li"} {
		click(b, "#tab-"+tab)
		click(b, "#"+tab+" summary")
		b.Want("no button that changes anything in "+tab, `document.querySelector('#`+tab+` `+rows+`') && `+noChanges)
	}
	click(b, "#view-sites")
	click(b, "#sites summary")
	b.Want("no button that changes a site", text("#sites", "Query the site")+` && `+noChanges)
	b.WantClean(addr)
}

// Names are shown as text, even if they look like HTML.
func TestHostileNamesOnThePage(t *testing.T) {
	name := `<img src=x onerror="console.error('ran')"><b>n1</b>`
	b, s := pagetest.Open(t), newStuckNetwork(name, "constructor", "__proto__")
	s.sites = []httpapi.Site{{Name: name, NodeID: `"];--`, Version: name, Status: httpapi.StatusStuck, Reason: "`" + name + "`", Remedy: name}}
	s.dead[0].Name = name
	addr := s.serve(t, nil)
	b.Visit(addr, 1280, 800)
	b.Want("the clusters", drawn)
	for tab, link := range map[string]string{"nodes": "#tab-nodes", "sites": "#view-sites"} {
		click(b, "#view-overview")
		click(b, link)
		b.Want("the name as text", `['#`+tab+`', '#problems', '#diagram'].every((id) => document.querySelector(id).textContent.includes('<b>n1</b>'))`)
	}
	click(b, "#view-overview")
	press(b, "#problems", "Review")
	b.Want("the file as text", `document.querySelector('.letters').textContent.includes('<b>n1</b>')`)
	b.Run(pagetest.Eval(`document.querySelector('#name').value = '<img src=x>'; document.querySelector('#search button').click()`))
	b.Want("the search as text", `document.querySelector('#trace-title').textContent === '<img src=x>'`)
	b.Want("no element was created from a name", `!document.querySelector('img')`)
	b.WantClean(addr)
}
