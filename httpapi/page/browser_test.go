package page

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/pagetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

const nodesDrawn = `document.querySelectorAll('#nodes-list details').length === 10`

// press clicks the first enabled button whose label starts with text. within is a CSS selector for
// the part of the page to search.
func press(b *pagetest.Browser, within, text string) {
	find := `[...document.querySelectorAll('` + within + ` button')].find((b) => b.textContent.startsWith('` + text + `') && !b.disabled)`
	b.Want("the button "+text, find)
	b.Run(pagetest.Eval(find + `.click()`))
}

func wantChange(t *testing.T, s *fakeNetwork, change string) {
	t.Helper()
	nodetest.Within(t, 10*time.Second, "the change "+change, func() (bool, string) { return s.hasChange(change), "not requested" })
}

// A bookmarked URL may contain the token.
func TestPageWithTokenInURL(t *testing.T) {
	b, s := pagetest.Open(t), newFakeNetwork()
	b.Visit(strings.Replace(s.serve(t, nil), "://", "://x:token@", 1), 1280, 800)
	b.Want("the nodes", nodesDrawn)
}

// An operator inspects and changes a network of ten nodes and a hundred collectors.
func TestPageShowsAndChangesNetwork(t *testing.T) {
	b, s := pagetest.Open(t), newFakeNetwork()
	addr := s.serve(t, nil)
	b.Scheme("light", "reduce")
	b.Visit(addr, 1280, 800)
	b.Want("the nodes", nodesDrawn)
	b.Want("the stuck cluster is first", `/images/.test(document.querySelector('#clusters-list details').textContent) && document.querySelectorAll('#clusters-list details[open]').length === 0`)
	b.Want("the summary", `/1 stuck.*3 min.*250.*10 of 10.*leader: n1/s.test(document.querySelector('#summary').textContent)`)
	b.Shot("network-light")

	b.Run(pagetest.Eval(`document.querySelector('#clusters-list summary').click()`))
	b.Want("the cluster's queues", `document.querySelectorAll('#clusters-list .row').length === 20`)
	b.Want("the worst queue is first", `/images_04.*243 files/s.test(document.querySelector('#clusters-list .row').textContent)`)
	b.Shot("network-queues-light")
	press(b, "#clusters-list .row", "Move")
	press(b, "#dialog", "Move 200 files")
	wantChange(t, s, "move images@images_04 to ")
	press(b, "#clusters-list .row", "Drain")
	b.Want("the number of affected files", `/The 243 files already queued/.test(document.querySelector('#dialog').textContent)`)
	press(b, "#dialog", "Drain")
	wantChange(t, s, "drain images images_04 true")
	press(b, "#clusters-list .row", "Pause")
	press(b, "#dialog", "Pause")
	wantChange(t, s, "pause queue images@images_04")
	b.Want("the pause", `/queue images@images_04 on n3.*the web page on n1/.test(document.querySelector('#pauses').innerText)`)
	b.Shot("network-paused-light")
	press(b, "#pauses", "Resume")
	wantChange(t, s, "resume queue images@images_04")
	press(b, "#clusters-list .inner", "Set mode")
	b.Run(pagetest.Eval(`document.querySelector('#mode').value = 'all'`))
	press(b, "#dialog", "Set mode")
	wantChange(t, s, "mode images all")

	b.Run(pagetest.Eval(`document.querySelector('#name').value = 'picture.jpg'; document.querySelector('#search button').click()`))
	b.Want("the file's location", `/is queued in outbox camera for images_04: its node is unreachable/.test(document.querySelector('#steps .now').textContent)`)
	b.Want("the node that did not respond", `/results from n7 are missing/.test(document.querySelector('#trace-nodes').textContent)`)
	press(b, "#last", "Show")
	b.Want("the recent files", `/some.jpg was picked up from outbox camera/.test(document.querySelector('#last-steps').textContent)`)
	b.Scheme("dark", "reduce")
	b.Shot("network-found-dark")
	b.WantClean(addr)
}

// Retrying or removing dead letters applies to the files that match the filter of the displayed
// list. To remove many files, the user must confirm by typing how many there are.
func TestPageChangesDeadLetters(t *testing.T) {
	b, s := pagetest.Open(t), newFakeNetwork()
	addr := s.serve(t, nil)
	b.Scheme("light", "reduce")
	b.Visit(addr, 1280, 800)
	b.Want("the nodes", nodesDrawn)
	b.Run(pagetest.Eval(`document.querySelector('#dead-list summary').click()`))
	b.Want("one page of dead letters", `document.querySelectorAll('.letters li').length === 100`)
	b.Run(pagetest.Eval(`document.querySelector('.letters input').click()`))
	press(b, "#dead-list", "Retry 1 file")
	wantChange(t, s, "retry 1")
	b.Run(pagetest.Eval(`document.querySelector('.filter input').value = 'picture-00*'; document.querySelector('.filter button').click()`))
	b.Want("the matching dead letters", `document.querySelectorAll('.letters li').length === 9`)
	s.mu.Lock() // while the unfiltered list is loading, the buttons must still apply to the nine files
	b.Run(pagetest.Eval(`document.querySelector('.filter input').value = ''; document.querySelector('.filter button').click()`))
	b.Run(pagetest.Eval(`document.querySelector('.letters input').click(); document.querySelector('.letters input').click()`))
	press(b, "#dead-list", "Retry 9 files")
	s.mu.Unlock()
	wantChange(t, s, "retry 9")
	b.Run(pagetest.Eval(`document.querySelector('.filter input').value = 'picture-00*'; document.querySelector('.filter button').click()`))
	b.Want("an empty list", `/^No matching files/.test(document.querySelector('#dead-list [role=status]').textContent)`)
	b.Run(pagetest.Eval(`document.querySelector('.filter input').value = ''; document.querySelector('.filter button').click()`))
	b.Want("a button with the number", `/Remove 240 files/.test(document.querySelector('#dead-list .danger').textContent)`)
	s.mu.Lock() // add a dead letter that the page has not listed
	late := s.dead[0]
	late.ID, late.At = "d999", time.Now().Add(time.Hour)
	s.dead = append(s.dead, late)
	s.mu.Unlock()
	press(b, "#dead-list", "Remove 240 files")
	b.Want("a button that is disabled until the number is typed", `document.querySelector('#dialog .danger').disabled`)
	b.Shot("network-remove-light")
	b.Run(chromedp.SendKeys("#typed", "240"+kb.Enter))
	wantChange(t, s, "remove 240")
	b.Want("the dead letter that was added later", `/^1 file as of/.test(document.querySelector('#dead-list [role=status]').textContent)`)
	b.WantClean(addr)
}

func TestPageOnAPhoneByKeyboard(t *testing.T) {
	b, s := pagetest.Open(t), newFakeNetwork()
	addr := s.serve(t, nil)
	b.Scheme("dark", "reduce")
	b.Visit(addr, 360, 800)
	b.Want("the nodes", nodesDrawn)
	b.Run(pagetest.Eval(`document.querySelector('#clusters-list summary').focus()`), chromedp.KeyEvent(kb.Enter))
	b.Want("the cluster's queues", `document.querySelectorAll('#clusters-list .row').length === 20`)
	b.Want("no horizontal overflow", `document.documentElement.scrollWidth <= 360`)
	b.Shot("network-phone-dark")
	b.Run(chromedp.KeyEvent(kb.Tab), chromedp.KeyEvent(kb.Tab))
	b.Want("the first button of a queue", `/^Drain/.test(document.activeElement.textContent)`)
	b.Run(chromedp.KeyEvent(kb.Enter))
	b.Want("the dialog", `document.querySelector('#dialog').open && document.querySelector('#dialog').contains(document.activeElement)`)
	b.Want("no horizontal overflow", `document.documentElement.scrollWidth <= 360`)
	b.Shot("network-phone-dialog-dark")
	b.Run(chromedp.KeyEvent(kb.Escape))
	b.Want("the focus returns to the button", `!document.querySelector('#dialog').open && /^Drain/.test(document.activeElement.textContent)`)
	b.WantClean(addr)
}

// A viewer with only the read right sees a notice and no buttons for changes.
func TestPageWithReadOnlyToken(t *testing.T) {
	b, s := pagetest.Open(t), newFakeNetwork()
	addr := s.serve(t, func(_ *http.Request, right httpapi.Right, _ string) error {
		if right == httpapi.RightOperate {
			return httpapi.ErrForbidden
		}
		return nil
	})
	b.Visit(addr, 1280, 800)
	b.Want("the nodes", nodesDrawn)
	b.Run(pagetest.Eval(`document.querySelectorAll('#clusters-list summary, #dead-list summary').forEach((s) => s.click())`))
	b.Want("the queues and dead letters", `document.querySelectorAll('.row').length === 100 && document.querySelectorAll('.letters li').length === 100`)
	b.Want("the read-only notice", `/Read-only/.test(document.querySelector('#read-only').textContent)`)
	b.Want("no button that changes anything", `![...document.querySelectorAll('button')].some((b) => b.checkVisibility() && /Drain|Move|Retry|Remove|mode/.test(b.textContent))`)
	b.WantClean(addr)
}

// Names are shown as text, even if they look like HTML.
func TestHostileNamesOnThePage(t *testing.T) {
	name := `<img src=x onerror="console.error('ran')"><b>n1</b>`
	b, s := pagetest.Open(t), newFakeNetwork(name, `"];--`, "constructor", "__proto__")
	s.dead[0].Name = name
	addr := s.serve(t, nil)
	b.Visit(addr, 1280, 800)
	b.Want("the nodes", nodesDrawn)
	b.Want("the name as text", `document.querySelector('#nodes-list').textContent.includes('<b>n1</b>')`)
	b.Run(pagetest.Eval(`document.querySelector('#dead-list summary').click()`))
	b.Want("the file as text", `document.querySelector('.letters').textContent.includes('<b>n1</b>')`)
	b.Run(pagetest.Eval(`document.querySelector('#name').value = '<img src=x>'; document.querySelector('#search button').click()`))
	b.Want("the search as text", `document.querySelector('#trace-title').textContent === '<img src=x>'`)
	b.Want("no element was created from a name", `!document.querySelector('img')`)
	b.WantClean(addr)
}
