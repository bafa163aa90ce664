package tables

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
)

// manyCollectors returns a realistic large table, with distinct ids and addresses and with UUIDs as
// node ids.
func manyCollectors(n int) fsm.Table {
	t := fsm.Table{Index: 1, Clusters: map[fsm.ClusterName]fsm.Cluster{}}
	for i := range n {
		name := fsm.ClusterName(fmt.Sprintf("cluster-%03d", i/10))
		c := t.Clusters[name]
		c.Name, c.Mode, c.FailoverAfter = name, fsm.ModeAll, fsm.DefaultFailoverAfter
		c.Collectors = append(c.Collectors, fsm.Collector{
			ID: fsm.CollectorID(fmt.Sprintf("consumer_%05d", i)), Cluster: name,
			Node:    fmt.Sprintf("%08x-%04x-4%03x-a%03x-%012x", uint32(i)*2654435761, i%65536, i%4096, i*7%4096, int64(i)*int64(i)*40503),
			Address: fmt.Sprintf("10.%d.%d.%d", i>>16, i>>8&255, i&255), Port: 10100 + i%20, State: fsm.StateActive,
		})
		t.Clusters[name] = c
	}
	return t
}

// BenchmarkTableResponse measures the cost of encoding one table.
func BenchmarkTableResponse(b *testing.B) {
	for _, n := range []int{100, 1000, 10_000} {
		table := manyCollectors(n)
		for _, coding := range []string{"", "gzip"} {
			b.Run(fmt.Sprintf("%d%s", n, coding), func(b *testing.B) {
				r := &admin.Request{Request: httptest.NewRequest(http.MethodGet, "/v1/clusters", nil)}
				r.Header.Set("Accept-Encoding", coding)
				size := 0
				for b.Loop() {
					w := httptest.NewRecorder()
					if err := admin.WriteLarge(w, r, httpapi.NewClusters(table, nil)); err != nil {
						b.Fatal(err)
					}
					size = w.Body.Len()
				}
				b.ReportMetric(float64(size), "bytes")
			})
		}
	}
}

// BenchmarkChangeForOneSite measures the body that a site which sees 1,000 collectors receives when one of
// them changes: as a difference, and as the complete table.
func BenchmarkChangeForOneSite(b *testing.B) {
	for _, form := range []string{"difference", "complete"} {
		b.Run(form, func(b *testing.B) {
			f := newFakeNetwork(0)
			for _, c := range httpapi.NewClusters(manyCollectors(1000), nil).Clusters {
				for _, one := range c.Collectors {
					f.collectors["shops/"+one.ID] = one
				}
			}
			h, tag, size := f.admin(nil), "", 0
			for b.Loop() {
				f.put("shops", "moving", 1+int(f.index%2))
				w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "http://localhost/v1/watch?site=s0&tag="+tag, nil)
				r.Header.Set("Accept-Encoding", "gzip")
				h.ServeHTTP(w, r)
				if size = w.Body.Len(); form == "difference" {
					tag = w.Header().Get(httpapi.HeaderTag)
				}
			}
			b.ReportMetric(float64(size), "bytes")
		})
	}
}
