package systemtest

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// realFleet has three members, and sites that are processes with tunnels. Each member has an outbox for all sites.
type realFleet struct {
	b              *testing.B
	members, sites []*node
}

// BenchmarkRealSites broadcasts a price list and its next version from a follower, and a small file after the leader's loss.
func BenchmarkRealSites(b *testing.B) {
	for _, sites := range []int{20, 200} {
		b.Run(fmt.Sprint(sites), func(b *testing.B) {
			f := startRealFleet(b, sites)
			leader := f.leader()
			sender := f.members[(slices.Index(f.members, leader)+1)%len(f.members)]
			prices := priceList(5_000_000)
			f.broadcast(sender, "first", "hello", prices[:1024])
			f.broadcast(sender, "list", "prices", prices)
			f.broadcast(sender, "patch", "prices", append(prices, "apples,0.45\n"...))
			leader.kill()
			f.broadcast(sender, "loss", "later", prices[:1024])
			b.ReportMetric(procValue(b, sender.cmd.Process.Pid, "status", "VmHWM:")/1024, "peak-MiB")
			b.ReportMetric(0, "ns/op")
		})
	}
}

func startRealFleet(b *testing.B, sites int) *realFleet {
	w, f := newWorld(b), &realFleet{b: b}
	for _, name := range []string{"n1", "n2", "n3"} {
		f.members = append(f.members, w.member(name, w.outbox(name, "prices", asSlowLink)))
	}
	key := w.networkKey("key")
	bootstrapTogether(f.members...)
	withKey(key, f.members...)
	startAll(f.members...)
	var names []string
	for i := range sites {
		name := fmt.Sprint("shop-", i)
		_, token := f.members[0].recordedToken("--site", name, "--collect", "prices")
		site := w.site(name, token, f.members, w.netInbox(name, "prices", "on_conflict: replace"))
		site.net.heartbeat = "1m"
		site.startReady()
		f.sites, names = append(f.sites, site), append(names, name)
	}
	for _, member := range f.members {
		member.awaitOutput([]string{"health"}, "3 voters")
		member.awaitListed(names...)
	}
	return f
}

func (f *realFleet) leader() *node {
	status, _ := f.members[0].cli("status")
	for _, member := range f.members {
		if regexp.MustCompile(`(?m)^leader +` + member.name).MatchString(status) {
			return member
		}
	}
	f.b.Fatalf("there is no leader:\n%s", status)
	return nil
}

// broadcast delivers a file to every site, and reports the time and the sender's costs for each site.
func (f *realFleet) broadcast(sender *node, label, name string, content []byte) {
	pid, out := sender.cmd.Process.Pid, sender.outboxes[0]
	costs := func() map[string]float64 {
		return map[string]float64{
			"cpu-ms":     float64(costOf(f.b, pid).cpu.Milliseconds()),
			"read-kB":    procValue(f.b, pid, "io", "rchar:") / 1000,
			"written-kB": procValue(f.b, pid, "io", "wchar:") / 1000,
		}
	}
	began, before := time.Now(), costs()
	newProducer(f.b, out.dir, newSamples(1)).rename(name, content)
	for _, site := range f.sites {
		nodetest.Within(f.b, 10*time.Minute, name+" at "+site.name, func() (bool, string) {
			info, err := os.Stat(filepath.Join(site.inboxes[0].dir, name))
			return err == nil && info.Size() == int64(len(content)), fmt.Sprint(err)
		})
	}
	out.awaitEmpty(waitLimit)
	f.b.ReportMetric(time.Since(began).Seconds(), label+"-s")
	for unit, after := range costs() {
		f.b.ReportMetric((after-before[unit])/float64(len(f.sites)), label+"-"+unit+"/site")
	}
	for _, site := range f.sites {
		if got, err := os.ReadFile(filepath.Join(site.inboxes[0].dir, name)); !bytes.Equal(got, content) {
			f.b.Fatalf("%s differs at %s (%v)", name, site.name, err)
		}
	}
}

// priceList returns CSV of about the given size.
func priceList(size int) (rows []byte) {
	for r, i := rand.New(rand.NewPCG(1, 1)), 0; len(rows) < size; i++ {
		rows = fmt.Appendf(rows, "%08d,article %d,group %d,%d.%02d,EUR\n", i, r.IntN(50_000), r.IntN(40), r.IntN(200), r.IntN(100))
	}
	return rows
}
