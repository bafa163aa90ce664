package expect

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/status/query"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// BenchmarkLargeHistory evaluates a stream of 1,000 sites, one of which is late. The history has one day, in
// which each other site has sent a file every 5 minutes.
func BenchmarkLargeHistory(b *testing.B) {
	log, err := history.Open(history.Config{Dir: b.TempDir(), LimitBytes: 256e6, FreeBytes: func() int64 { return 1 << 40 }, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = log.Close() })
	sites := make([]httpapi.Site, 1000)
	for i := range sites {
		sites[i].Name = fmt.Sprint("shop-", i)
	}
	own := query.HistoryReader{Name: "n1", NodeID: "n1", History: log, NodeNames: func() map[string]string { return nil }}
	for round, start := 0, time.Now().Add(-24*time.Hour); round < 288; round++ {
		var events []history.Event
		for i, site := range sites[1:] {
			at := start.Add(time.Duration(round*1000+i) * 300 * time.Millisecond)
			events = append(events, history.Event{At: at, Kind: history.Received, Name: "sales.csv", Queue: "sales@c1", Sender: site.Name})
		}
		log.Record(events)
	}
	member := query.Member{Name: "n1", NodeID: "n1", Page: func(ctx context.Context, f httpapi.HistoryFilter, after string) (httpapi.HistoryPage, string) {
		page, err := own.Page(ctx, f, after, httpapi.MaxHistoryPage)
		if err != nil {
			return page, err.Error()
		}
		return page, ""
	}}
	for _, every := range []time.Duration{15 * time.Minute, 12 * time.Hour} {
		for _, entries := range []int{1, 100} {
			var rules []config.Expectation
			for i := range entries {
				rules = append(rules, config.Expectation{Name: fmt.Sprint(i), Cluster: "sales", From: []string{fmt.Sprintf("shop-%d*", i)}, Every: every})
			}
			if entries == 1 {
				rules[0].From = []string{"shop-*"}
			}
			m := New(Config{Table: func() fsm.Table { return fsm.Table{Index: 1} }, Members: func() []query.Member { return []query.Member{member} }})
			evaluate := func() {
				m.restUntil = time.Time{}
				m.Observe(b.Context(), sites)
				if got := m.entries[0].current(); len(got.Missing)+len(got.Unknown) != 1 {
					b.Fatalf("got %+v", got)
				}
			}
			name := fmt.Sprintf("%s/%d", message.Duration(every), entries)
			b.Run(name+"/first", func(b *testing.B) {
				for b.Loop() {
					m.Configure(nil, nil)
					m.Configure(rules, nil)
					evaluate()
				}
			})
			b.Run(name+"/later", func(b *testing.B) {
				for b.Loop() {
					evaluate()
				}
			})
		}
	}
}
