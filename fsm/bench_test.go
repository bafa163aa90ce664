package fsm

import (
	"bytes"
	"fmt"
	"io"
	"runtime"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// layout describes how the collectors of a benchmark are distributed over clusters and hosts.
type layout struct{ clusters, hosts int }

// layouts lists a typical network and three extremes: one cluster, one cluster per collector, and
// one host.
var layouts = []layout{{100, 250}, {1, 250}, {10000, 250}, {100, 1}}

func (s layout) String() string { return fmt.Sprintf("clusters=%d/hosts=%d", s.clusters, s.hosts) }

// put returns the registration of the i-th collector.
func (s layout) put(i int) CollectorPut {
	host := i % s.hosts
	return CollectorPut{
		ID: CollectorID(fmt.Sprintf("collector-%05d", i)), Cluster: ClusterName(fmt.Sprintf("cluster-%05d", i%s.clusters)),
		Node: fmt.Sprintf("node-%03d", host), Address: fmt.Sprintf("10.0.%d.%d", host/200, host%200+1),
	}
}

// mustFill returns a state with 10,000 collectors, 1,000 nodes and a full table of requests.
func mustFill(tb testing.TB, s layout) (*FSM, uint64) {
	tb.Helper()
	f, index := New(), uint64(0)
	apply := func(b Body) {
		index++
		data, err := Command{ReqID: fmt.Sprintf("fill-%d", index), Time: time.UnixMilli(int64(index)), Body: b}.Encode()
		if err != nil {
			tb.Fatal(err)
		}
		if out := f.Apply(&raft.Log{Index: index, Data: data}).(*Outcome); out.Err != nil {
			tb.Fatal(out.Err)
		}
	}
	apply(NetworkInit{NetworkID: "net"})
	for i := range 1000 {
		apply(NodePut{Node: Node{ID: fmt.Sprintf("node-%03d", i), Name: fmt.Sprintf("n%d", i), HTTP: "10.0.0.1:10088"}})
	}
	for i := range 10000 {
		apply(s.put(i))
	}
	return f, index
}

// bodies returns generators of commands that affect the collectors from mustFill. i is the log
// index.
func (s layout) bodies() map[string]func(i int) Body {
	return map[string]func(i int) Body{
		"again": func(i int) Body { return s.put(i % 10000) },
		"drain": func(i int) Body {
			return CollectorState{ID: s.put(i % 10000).ID, State: []State{StateActive, StateDraining}[i/10000%2]}
		},
		"noid": func(i int) Body { p := s.put(i % 10000); p.NewID, p.ID = p.ID, ""; return p },
		"port": func(i int) Body {
			p := s.put(i % 10000)
			for port := range 100 {
				p.SkipPorts = append(p.SkipPorts, DefaultPortStart+(i/10000)%2+2*port)
			}
			return p
		},
	}
}

// entries creates n log entries after *index and advances it.
func entries(tb testing.TB, index *uint64, n int, body func(i int) Body) []*raft.Log {
	tb.Helper()
	logs := make([]*raft.Log, 0, n)
	for range n {
		*index++
		data, err := Command{ReqID: fmt.Sprintf("run-%d", *index), Body: body(int(*index))}.Encode()
		if err != nil {
			tb.Fatal(err)
		}
		logs = append(logs, &raft.Log{Index: *index, Data: data})
	}
	return logs
}

func BenchmarkApply(b *testing.B) {
	for _, s := range layouts {
		f, index := mustFill(b, s)
		for name, body := range s.bodies() {
			b.Run(name+"/"+s.String(), func(b *testing.B) {
				logs := entries(b, &index, b.N, body)
				b.ResetTimer()
				for _, l := range logs {
					if out := f.Apply(l).(*Outcome); out.Err != nil {
						b.Fatal(out.Err)
					}
				}
			})
		}
	}
}

// The test measures allocations, because they do not depend on the machine as time does.
// Allocations reveal a command that copies or parses the whole table, because 10,000 collectors
// take 1 MB.
func TestCommandCostIsIndependentOfTableSize(t *testing.T) {
	tier.NoRace(t)
	const most = 32 << 10 // bytes per command
	for _, s := range tier.Sample(t, layouts[:1], layouts) {
		f, index := mustFill(t, s)
		f.View()
		for name, body := range s.bodies() {
			logs := entries(t, &index, 100, body)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			for _, l := range logs {
				if out := f.Apply(l).(*Outcome); out.Err != nil {
					t.Fatal(out.Err)
				}
			}
			runtime.ReadMemStats(&after)
			if each := (after.TotalAlloc - before.TotalAlloc) / uint64(len(logs)); each > most {
				t.Errorf("%s at %s: %d bytes per command, want at most %d", name, s, each, most)
			}
		}
	}
}

// BenchmarkView takes a view after every command, which is the worst case. Subtract the same
// command's time in BenchmarkApply to get the cost of the view.
func BenchmarkView(b *testing.B) {
	for _, s := range layouts {
		f, index := mustFill(b, s)
		b.Run("drain/"+s.String(), func(b *testing.B) {
			logs := entries(b, &index, b.N, s.bodies()["drain"])
			b.ResetTimer()
			for _, l := range logs {
				f.Apply(l)
				f.View()
			}
		})
	}
}

func BenchmarkSnapshot(b *testing.B) {
	f, _ := mustFill(b, layouts[0])
	var file bytes.Buffer
	if _, err := f.s.freeze().write(&file); err != nil {
		b.Fatal(err)
	}
	b.Run("take", func(b *testing.B) {
		for b.Loop() {
			if _, err := f.Snapshot(); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("write", func(b *testing.B) {
		b.SetBytes(int64(file.Len()))
		for b.Loop() {
			if _, err := f.s.freeze().write(io.Discard); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("read", func(b *testing.B) {
		b.SetBytes(int64(file.Len()))
		for b.Loop() {
			if err := New().Restore(io.NopCloser(bytes.NewReader(file.Bytes()))); err != nil {
				b.Fatal(err)
			}
		}
	})
}
