package systemtest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// BenchmarkBusyFleet measures one member process with sites that send and receive files of 1 KiB. Each
// site is a process with a token, a tunnel, an outbox and an inbox. All connections are compressed, as they
// are between distant nodes. Run it with -benchtime 1x. 1,000 sites need about 12 GiB of memory.
func BenchmarkBusyFleet(b *testing.B) {
	const broadcasts, filesPerSite, burst = 5, 20, 100
	for _, count := range []int{100, 200, 1000} {
		b.Run(fmt.Sprint("sites=", count), func(b *testing.B) {
			f := startBusyFleet(b, count)
			pid := f.hub.cmd.Process.Pid
			reportCPU := func(unit string, filesPerSite int, work func()) {
				before := costOf(b, pid).cpu
				work()
				b.ReportMetric(float64((costOf(b, pid).cpu-before).Microseconds())/float64(count*filesPerSite), unit)
			}
			f.broadcast(1) // opens the connections
			reportCPU("µs/broadcast-delivery", broadcasts, func() {
				for range broadcasts {
					f.broadcast(1)
				}
			})
			reportCPU("µs/received-file", filesPerSite, func() { f.sendFromAll(filesPerSite) })
			b.ReportMetric(procValue(b, pid, "status", "VmHWM:")/1024, "peak-MiB-before-burst")
			reportCPU("µs/burst-delivery", burst, func() { f.broadcast(burst) })
			b.ReportMetric(procValue(b, pid, "status", "VmHWM:")/1024, "peak-MiB")
			b.ReportMetric(procValue(b, pid, "status", "Threads:"), "threads")
			b.ReportMetric(f.hub.ownMetric("process_open_fds"), "descriptors")
			b.ReportMetric(f.hub.ownMetric("go_memstats_next_gc_bytes")/(1<<20), "heap-goal-MiB")
			b.ReportMetric(f.hub.ownMetric("go_memstats_stack_inuse_bytes")/(1<<20), "stack-MiB")
			b.ReportMetric(f.historyBytes()/float64(count*(f.broadcasts+filesPerSite)), "history-B/file")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// TestBusyFleetRelaysBothWays keeps the benchmark working.
func TestBusyFleetRelaysBothWays(t *testing.T) {
	t.Parallel()
	f := startBusyFleet(t, 2)
	f.broadcast(2)
	f.sendFromAll(2)
}

// busyFleet is a member that broadcasts to its sites and collects from them.
type busyFleet struct {
	t                testing.TB
	hub              *node
	sites            []*node
	broadcasts, sent int // files so far: to each site, and from each site
}

func startBusyFleet(t testing.TB, count int) *busyFleet {
	t.Helper()
	w := newWorld(t)
	const compressed = "compress: always"
	f := &busyFleet{t: t, hub: w.member("hub", w.outbox("prices", "prices", compressed), w.netInbox("sales", "sales"))}
	key := w.networkKey("key")
	bootstrapTogether(f.hub)
	withKey(key, f.hub)
	f.hub.startReady()
	f.hub.http = withLocalToken(f.hub)
	for i := range count {
		name := fmt.Sprint("shop-", i)
		site := w.site(name, w.siteToken(key, name, "send:sales", "collect:prices"), []*node{f.hub},
			w.outbox(name, "sales", compressed), w.netInbox(name, "prices"))
		site.net.heartbeat = "" // the default
		site.start()
		f.sites = append(f.sites, site)
	}
	nodetest.Within(t, waitLimit, "all collectors", func() (bool, string) {
		n := len(f.hub.table().Clusters["prices"].Collectors)
		return n == count, fmt.Sprintf("%d are registered\n%s", n, f.hub.tail())
	})
	f.hub.mustChange("cluster", "set", "prices", "--mode", "all")
	return f
}

// broadcast puts files into the member's outbox, and waits until every site has them.
func (f *busyFleet) broadcast(files int) {
	f.t.Helper()
	for range files {
		f.broadcasts++
		f.put(f.hub.outboxes[0], fmt.Sprintf("prices-%d.csv", f.broadcasts))
	}
	for _, site := range f.sites {
		f.awaitFiles(site.inboxes[0], f.broadcasts)
	}
}

// sendFromAll puts files into the outbox of every site, and waits until the member has them.
func (f *busyFleet) sendFromAll(files int) {
	f.t.Helper()
	for _, site := range f.sites {
		for i := range files {
			f.put(site.outboxes[0], fmt.Sprintf("%s-%d.csv", site.name, f.sent+i))
		}
	}
	f.sent += files
	f.awaitFiles(f.hub.inboxes[0], f.sent*len(f.sites))
}

// put renames a file of 1 KiB of digits into an outbox.
func (f *busyFleet) put(out *outbox, name string) {
	f.t.Helper()
	var text strings.Builder
	for range 128 {
		fmt.Fprintf(&text, "%07d\n", rand.IntN(1e7))
	}
	partial := filepath.Join(f.hub.w.dir, "partial")
	f.hub.w.writeFile(partial, text.String())
	if err := os.Rename(partial, filepath.Join(out.dir, name)); err != nil {
		f.t.Fatal(err)
	}
}

func (f *busyFleet) awaitFiles(in *inbox, want int) {
	f.t.Helper()
	nodetest.Within(f.t, waitLimit, fmt.Sprintf("%d files in %s", want, in.id), func() (bool, string) {
		names, err := filepath.Glob(filepath.Join(in.dir, "*.csv"))
		return len(names) == want, fmt.Sprint(len(names), err)
	})
}

// historyBytes returns the size of the member's history.
func (f *busyFleet) historyBytes() (total float64) {
	f.t.Helper()
	entries, err := os.ReadDir(filepath.Join(f.hub.dataDir(), datadir.HistoryDir))
	if err != nil {
		f.t.Fatal(err)
	}
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			total += float64(info.Size())
		}
	}
	return total
}
