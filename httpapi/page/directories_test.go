package page

import (
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/page/pagetest"
)

// newCopyingNetwork returns a network in which only one large file moves, from a copied directory of shop-1.
func newCopyingNetwork() *fakeNetwork {
	s := newShopsNetwork(1)
	for i := range s.nodes {
		s.nodes[i].Activity.Rates = nil
	}
	s.nodes[0].Activity.Speed = &httpapi.Speed{InBytesPerS: 2e6}
	s.sites[0].Reported = time.Now().Add(-3 * time.Minute)
	s.sites[0].Spools = []httpapi.Spool{{
		Name: "runs", Kind: httpapi.KindOutbox, Copy: &httpapi.Copy{Path: "/data/instrument"},
		Account: &httpapi.Account{Delivered: 412, ToGo: 189, LeftOut: 4, DeliveredBytes: 1e9, ToGoBytes: 2e9, SentBytes: 2e8, BytesPerS: 2e6, LeftS: 900},
		LeftOut: []httpapi.LeftOut{{Kind: "hidden", Entries: 3, Sample: "<img>"}, {Kind: "link", Entries: 1, Sample: "latest"}},
	}}
	return s
}

func TestUnfinishedDirectoriesComeFirstAndOldFiguresHaveAnAge(t *testing.T) {
	t.Parallel()
	s := newCopyingNetwork()
	h := New(Config{Network: s, CacheTime: time.Nanosecond})
	get(t, h, "/page/network.json", nil)
	s.nodes[1].Error = "timeout"
	var list List[DirectoryRow]
	get(t, h, "/page/rows.json?list=directories", &list)
	got := names(list.Rows, func(d DirectoryRow) string {
		if d.Reported.IsZero() {
			return d.Node
		}
		return d.Node + " was " + string(d.Status)
	})
	if want := []string{"shop-1 was ok", "n2 was down", "n1", "n1", "n3"}; !slices.Equal(got, want) || list.Total != 6 {
		t.Errorf("got %q of %d, want %q", got, list.Total, want)
	}
}

func TestEdgesOfASiteMoveDuringOneLargeFile(t *testing.T) {
	t.Parallel()
	s := newCopyingNetwork()
	s.sites[0].Sends[0].Queued = 1
	s.nodes[2].Spools[3].Targets[0].InFlight = 1
	if lanes := viewOf(t, s, "filter=shop-1").Flow.Lanes; !lanes[0].To[0].Sending || !lanes[1].From[0].Sending {
		t.Errorf("got %+v", lanes)
	}
}

func TestPageShowsProgress(t *testing.T) {
	b, s := pagetest.Open(t), newCopyingNetwork()
	s.nodes[0].Spools[0].Account = &httpapi.Account{ToGo: 1, ToGoBytes: 9, SentBytes: 9}
	addr := s.serve(t, nil)
	b.Visit(addr, 360, 800)
	b.Want("the site's figures", text("#directories", `instrument\s+on shop-1\s+copied\s+reported 3 min ago.*`+
		`412.of.601.files.delivered · 1.2.GB.of.3.0.GB · 2.0.MB.s · about.15.min.left\s+4 left out: 3 hidden .<img>., 1 link .latest.*emptied`))
	b.Want("no full bar without a receipt", `[...document.querySelectorAll('progress')].map((e) => e.value).join() === '99,40,100,100,100'`)
	b.Want("a speed instead of 0/min", text("#summary", `^Transferring\s+2.0 MB.s`))
	b.Want("the chart in bytes", `document.querySelector('#bytes .line').checkVisibility() && `+text("#bytes", `2.0 MB.s received`))
	b.Want("no horizontal overflow", `document.documentElement.scrollWidth <= innerWidth`)
	click(b, "#unit-files")
	b.Want("the chart in files", text("#traffic-title", "Files per minute"))
	b.WantClean(addr)
}

func TestPageOfASiteSearchesOnlyThatSite(t *testing.T) {
	b, s := pagetest.Open(t), newHealthyNetwork()
	s.nodes[0].Status.Role = httpapi.RoleClient
	b.Visit(s.serve(t, nil), 1280, 800)
	b.Want("no other nodes and sites", drawn+` && document.querySelector('#views').hidden && !`+text("#summary", "Nodes up"))
	press(b, ".tabs", "Recent files")
	b.Run(pagetest.Eval(`document.querySelector('#name').value = 'a.jpg'; document.querySelector('#search button').click()`))
	b.Want("two local traces", `performance.getEntriesByType('resource').filter((r) => /v1.trace.*local=true/.test(r.name)).length === 2`)
}
