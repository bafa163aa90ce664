package page

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/page/pagetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// The page reconnects after an HTTP error, although EventSource does not retry in that case. It
// also reopens a stream that is open but silent.
func TestPageReconnectsAfterAnOutage(t *testing.T) {
	b, s := pagetest.Open(t), newFixture(t, "n1", "n2", "n3")
	b.Visit(s.addr, 1280, 800)
	b.Want("the nodes", allUp)
	reports := s.requests("/events")
	s.reject(true)
	b.Want("the banner", `/No data for \d+ s. The connection to the demo was lost/.test(document.querySelector('#banner').textContent)`)
	b.Shot("light-cut")
	again := func(n int, what string) {
		t.Helper()
		nodetest.Eventually(t, what, func() (bool, string) {
			return s.requests("/events") >= reports+n, fmt.Sprint(s.requests("/events")-reports, " requests")
		})
		reports = s.requests("/events")
	}
	again(3, "the page retries a rejected stream")
	s.reject(false)
	b.Want("no banner", `document.querySelector('#banner').hidden`)

	reports = s.requests("/events")
	s.mute()
	again(1, "the page reconnects")
	b.Want("the banner for a silent stream", `/No data for \d+ s. The demo is reachable/.test(document.querySelector('#banner').textContent)`)
	reports = s.requests("/events")
	// Advance the page's clock by a minute.
	b.Run(pagetest.Eval(`{ const now = Date.now; Date.now = () => now() + 60000; }`))
	again(1, "the page reopens a stream that was silent for a minute")
}

// A hidden page closes its streams, because a browser allows only six connections per server.
func TestHiddenPageHoldsNoStream(t *testing.T) {
	b, s := pagetest.Open(t), newFixture(t, "n1", "n2", "n3")
	b.Visit(s.addr, 1280, 800)
	b.Want("the nodes", allUp)
	hide := `Object.defineProperty(document, 'hidden', { value: %v, configurable: true });
		document.dispatchEvent(new Event('visibilitychange'));`
	b.Run(pagetest.Eval(fmt.Sprintf(hide, true)))
	pagetest.WaitFor(t, time.Minute, func() string {
		if n := s.viewerCount(); n != 0 {
			return fmt.Sprintf("%d streams of a hidden page", n)
		}
		return ""
	})
	requests := s.relay.requests.Load()
	pagetest.WaitFor(t, time.Minute, func() string {
		before := requests
		requests = s.relay.requests.Load()
		if <-time.After(1200 * time.Millisecond); s.relay.requests.Load() != before {
			return "the nodes are still polled"
		}
		return ""
	})
	b.Run(pagetest.Eval(fmt.Sprintf(hide, false)))
	pagetest.WaitFor(t, time.Minute, func() string {
		if s.viewerCount() != 1 || s.relay.requests.Load() == requests {
			return "the page did not reconnect when it became visible"
		}
		return ""
	})
	b.Want("no banner", `document.querySelector('#banner').hidden`)
	b.WantClean(s.addr)
}

// Names are displayed as text even if they contain HTML.
func TestHostileNamesAreText(t *testing.T) {
	name := `<img src=x onerror="console.error('ran')"><b>n1</b>`
	b, s := pagetest.Open(t), newFixture(t, name, `"];--`, "n3")
	b.Visit(s.addr, 1280, 800)
	b.Want("the nodes", allUp)
	b.Want("the name as text", `['#relay', '#nodes', '#relay-status'].every((id) => document.querySelector(id).textContent.includes('<b>n1</b>'))`)
	b.Want("no element created from a name", `!document.querySelector('img')`)
	b.WantClean(s.addr)
}

// The chart shows the latest event, and the page works while no node responds.
func TestPageDrawsReportsAsALine(t *testing.T) {
	b := pagetest.Open(t)
	report := func(second, seq int) string {
		return fmt.Sprintf(`{"host":"h","seq":%d,"time":%q,"load":[%d,1,1]}`, seq, time.Unix(int64(1e9+second), 0).UTC().Format(time.RFC3339), seq)
	}
	mux := http.NewServeMux()
	mux.Handle("/", Handler())
	nodes := newFakeNodes(t, []string{"n1"})
	nodes.setDown("n1", true)
	relay, err := NewRelay(nodes.addrs)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(relay.Close)
	mux.Handle("/relay/", http.StripPrefix("/relay", relay))
	mux.HandleFunc("/events", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprintf(w, "event: points\ndata: [%s,%s]\n\n", report(1, 1), report(2, 2))
		fmt.Fprintf(w, "event: points\ndata: [%s,%s,%s,%s]\n\n", report(1, 1), report(2, 2), report(3, 3), report(4, 4))
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	})
	srv := httptest.NewServer(mux)
	t.Cleanup(func() {
		srv.CloseClientConnections()
		srv.Close()
	})
	b.Visit(srv.URL+"/", 1280, 800)
	b.Want("the reports of the last event", `document.querySelector('#points-count').textContent === '4'`)
	// Load and time rise together, so the line does too.
	b.Want("a line that rises", `(() => {
		const nums = document.querySelector('#chart [data-series="1"]').getAttribute('d').match(/[ML][^ML]+/g).map((s) => s.slice(1).split(' ').map(Number));
		return nums.length === 4 && nums.every((p, i) => i === 0 || (p[0] > nums[i - 1][0] && p[1] < nums[i - 1][1]));
	})()`)
	b.Want("the number of nodes", `/0 of 1 nodes up/.test(document.querySelector('#relay-status').textContent)`)
}
