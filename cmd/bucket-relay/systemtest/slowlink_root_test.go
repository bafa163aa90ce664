//go:build root && linux

package systemtest

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// slowLink is a link with a delay and loss, but without a rate limit.
type slowLink struct {
	*wan.Link
	t testing.TB
}

func newSlowLink(t testing.TB, roundTrip time.Duration, loss float64) *slowLink {
	t.Helper()
	return &slowLink{Link: openLink(t, wan.Profile{RoundTrip: roundTrip, Loss: loss}), t: t}
}

// With a round trip of 200 ms and 1 % loss, one TCP connection carries about 100 KB/s regardless of
// bandwidth. By default, the number of concurrent requests grows up to max_conn. The second outbox,
// with one request at a time, is the baseline. The test is serial, because the faster outbox needs the processors.
func TestConcurrencyGrowsOnALossyLink(t *testing.T) {
	many, one := newSlowLink(t, 200*time.Millisecond, 0.01).measure(24_000, 4_000)
	if many < 4*one {
		t.Errorf("%.0f files/s, and %.0f with one request at a time", many, one)
	}
}

// BenchmarkLosslessLink compares the default concurrency with one request at a time. With a round
// trip of 20 ms, a single request mostly waits, while the default should be limited only by disk and
// CPU, as it is without a delay. Each result comes from one run, regardless of b.N. As root:
//
//	go test -tags root -run '^$' -bench LosslessLink
func BenchmarkLosslessLink(b *testing.B) {
	for _, roundTrip := range []time.Duration{0, 20 * time.Millisecond} {
		b.Run(roundTrip.String(), func(b *testing.B) {
			many, one := newSlowLink(b, roundTrip, 0).measure(40_000, 8_000)
			b.ReportMetric(0, "ns/op") // hides the time, which includes the setup
			b.ReportMetric(many, "files/s")
			b.ReportMetric(one, "serial-files/s")
		})
	}
}

// measure sends 1 KiB files through two outboxes and returns their rates in files per second. The
// first outbox chooses its own concurrency and is measured over the second half of its files. The
// second sends one request at a time and is measured over the whole run.
func (l *slowLink) measure(files, others int) (many, one float64) {
	t := l.t
	t.Helper()
	const fileBytes = 1 << 10
	w := newWorld(t)
	auto, single := w.mkdir("auto"), w.mkdir("single")
	for _, dir := range []string{"in-auto", "in-single"} {
		w.mkdir(dir)
	}
	table := "clusters: { auto: [ { id: auto, address: 10.77.0.1, port: 10100 } ], single: [ { id: single, address: 10.77.0.1, port: 10101 } ] }\n"
	w.writeFile(filepath.Join(w.dir, "static.yaml"), table)
	l.startOn(w, l.Centre, "down", "collectors:\n"+
		fmt.Sprintf("  - { spool: %q, cluster: auto, id: auto, address: 10.77.0.1, port: 10100 }\n", filepath.Join(w.dir, "in-auto"))+
		fmt.Sprintf("  - { spool: %q, cluster: single, id: single, address: 10.77.0.1, port: 10101 }\n", filepath.Join(w.dir, "in-single")))
	newProducer(t, auto, newSamples(1)).dropOf(files, fileBytes)
	newProducer(t, single, newSamples(2)).dropOf(others, fileBytes)
	l.startOn(w, l.Site, "up", "uploaders:\n"+
		fmt.Sprintf("  - { name: auto, spool: %q, nexthop: [ { match: '', cluster: auto } ] }\n", auto)+
		fmt.Sprintf("  - { name: single, spool: %q, max_conn: 1, nexthop: [ { match: '', cluster: single } ] }\n", single))

	begun := time.Now()
	var half, end arrivals
	tick := time.NewTicker(100 * time.Millisecond) // listing these inboxes more often would occupy a processor
	defer tick.Stop()
	nodetest.Within(t, 4*time.Minute, "95 % of the files", func() (bool, string) {
		<-tick.C
		now := arrivals{time.Now(), countEntries(t, w, "in-auto"), countEntries(t, w, "in-single")}
		if half.at.IsZero() && now.auto >= files/2 {
			half = now
		}
		end = now
		return now.auto >= files*95/100, fmt.Sprintf("%d and %d files", now.auto, now.single)
	})
	seconds := end.at.Sub(half.at).Seconds()
	many, one = float64(end.auto-half.auto)/seconds, float64(end.single)/end.at.Sub(begun).Seconds()
	t.Logf("%.0f files/s in the second half, %.0f over all; one request at a time %.0f", many, float64(end.auto)/end.at.Sub(begun).Seconds(), one)
	return many, one
}

// arrivals counts the files that have arrived from each outbox.
type arrivals struct {
	at           time.Time
	auto, single int
}

func countEntries(t testing.TB, w *world, name string) int {
	t.Helper()
	names, err := listNames(filepath.Join(w.dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return len(names)
}

// startOn starts a node with a static table on a host.
func (l *slowLink) startOn(w *world, host *wan.Host, name, spools string) {
	l.t.Helper()
	path := filepath.Join(w.dir, name+".yaml")
	w.writeFile(path, fmt.Sprintf("name: %s\ndata_dir: %q\nhttp: 127.0.0.1:10088\ninsecure: true\nnetwork: { static: %q }\n%s",
		name, filepath.Join(w.dir, "data-"+name), filepath.Join(w.dir, "static.yaml"), spools))
	line := append(host.Prefix(), relayBinary(l.t), "start", "--config", path)
	startProcess(l.t, filepath.Join(w.dir, name+".log"), line[0], nil, line[1:]...)
}
