//go:build root && linux

package systemtest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// slowLink connects two hosts, 10.78.0.1 and 10.78.0.2, through TUN devices. Packets pass through
// this process, which delays and drops them, so both ends use the kernel's TCP. tc netem does the
// same, but not every kernel has it.
type slowLink struct {
	*hosts
	delay time.Duration // one way
	loss  float64       // fraction of packets dropped
}

// packet is a packet in transit, to be delivered at due.
type packet struct {
	due  time.Time
	data []byte
}

func newSlowLink(t testing.TB, delay time.Duration, loss float64) *slowLink {
	t.Helper()
	l := &slowLink{hosts: newHosts(t, 2), delay: delay, loss: loss}
	a, b := l.end(0), l.end(1)
	done := make(chan struct{}, 4)
	for _, direction := range [][2]*os.File{{a, b}, {b, a}} {
		queue := make(chan packet, 8192) // overflow is dropped, as in a router
		go func() { defer func() { done <- struct{}{} }(); l.readLoop(direction[0], queue) }()
		go func() { defer func() { done <- struct{}{} }(); l.writeLoop(direction[1], queue) }()
	}
	t.Cleanup(func() {
		_, _ = a.Close(), b.Close() // ends the loops
		for range cap(done) {
			<-done
		}
	})
	return l
}

// address returns the address of host i on the link.
func (l *slowLink) address(i int) string { return fmt.Sprintf("10.78.0.%d", i+1) }

// end creates the link's device on host i.
func (l *slowLink) end(i int) *os.File {
	l.t.Helper()
	var fd int
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // never unlocked, so the thread exits instead of being reused in the namespace
		var ns *os.File
		if ns, err = os.Open(filepath.Join("/var/run/netns", l.names[i])); err != nil {
			return
		}
		defer func() { _ = ns.Close() }()
		if err = unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
			return
		}
		fd, err = openTun("way0")
	}()
	<-done
	if err != nil {
		l.t.Fatalf("create the TUN device: %v", err)
	}
	l.in(l.names[i], "ip", "addr", "add", l.address(i)+"/24", "dev", "way0")
	l.in(l.names[i], "ip", "link", "set", "way0", "up")
	return os.NewFile(uintptr(fd), "way0")
}

// openTun makes a network device whose packets are read from and written to fd.
func openTun(name string) (fd int, err error) {
	if fd, err = unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0); err != nil {
		return 0, err
	}
	request, err := unix.NewIfreq(name)
	if err == nil {
		request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
	}
	if err != nil {
		_ = unix.Close(fd)
	}
	return fd, err
}

// readLoop queues packets from a device until it is closed.
func (l *slowLink) readLoop(from *os.File, queue chan<- packet) {
	defer close(queue)
	rng := rand.New(rand.NewPCG(7, 7))
	buf := make([]byte, 65536)
	for {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		if rng.Float64() < l.loss {
			continue
		}
		select {
		case queue <- packet{time.Now().Add(l.delay), append([]byte(nil), buf[:n]...)}:
		default:
		}
	}
}

// writeLoop delivers packets when they are due.
func (l *slowLink) writeLoop(to *os.File, queue <-chan packet) {
	for p := range queue {
		if wait := time.Until(p.due); wait > 0 {
			<-time.After(wait)
		}
		_, _ = to.Write(p.data) // a device that is down drops the packet
	}
}

// With a round trip of 200 ms and 1 % loss, one TCP connection carries about 100 KB/s regardless of
// bandwidth. By default, the number of concurrent requests grows up to max_conn. The second outbox,
// with one request at a time, is the baseline.
func TestConcurrencyGrowsOnALossyLink(t *testing.T) {
	many, one := newSlowLink(t, 100*time.Millisecond, 0.01).measure(24_000, 4_000)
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
			many, one := newSlowLink(b, roundTrip/2, 0).measure(40_000, 8_000)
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
	table := "clusters: { auto: [ { id: auto, address: 10.78.0.2, port: 10100 } ], single: [ { id: single, address: 10.78.0.2, port: 10101 } ] }\n"
	w.writeFile(filepath.Join(w.dir, "static.yaml"), table)
	l.startOn(w, 1, "down", "collectors:\n"+
		fmt.Sprintf("  - { spool: %q, cluster: auto, id: auto, address: 10.78.0.2, port: 10100 }\n", filepath.Join(w.dir, "in-auto"))+
		fmt.Sprintf("  - { spool: %q, cluster: single, id: single, address: 10.78.0.2, port: 10101 }\n", filepath.Join(w.dir, "in-single")))
	newProducer(t, auto, newSamples(1)).dropOf(files, fileBytes)
	newProducer(t, single, newSamples(2)).dropOf(others, fileBytes)
	l.startOn(w, 0, "up", "uploaders:\n"+
		fmt.Sprintf("  - { name: auto, spool: %q, nexthop: [ { match: '', cluster: auto } ] }\n", auto)+
		fmt.Sprintf("  - { name: single, spool: %q, max_conn: 1, nexthop: [ { match: '', cluster: single } ] }\n", single))

	begun := time.Now()
	var half, end arrivals
	nodetest.Within(t, 4*time.Minute, "95 % of the files", func() (bool, string) {
		now := arrivals{time.Now(), len(listInbox(t, w, "in-auto")), len(listInbox(t, w, "in-single"))}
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

func listInbox(t testing.TB, w *world, name string) []os.DirEntry {
	t.Helper()
	entries, err := os.ReadDir(filepath.Join(w.dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return entries
}

// startOn starts a node on host i that has a static table.
func (l *slowLink) startOn(w *world, i int, name, spools string) {
	l.t.Helper()
	path := filepath.Join(w.dir, name+".yaml")
	w.writeFile(path, fmt.Sprintf("name: %s\ndata_dir: %q\nhttp: 127.0.0.1:10088\ninsecure: true\nnetwork: { static: %q }\n%s",
		name, filepath.Join(w.dir, "data-"+name), filepath.Join(w.dir, "static.yaml"), spools))
	startProcess(l.t, filepath.Join(w.dir, name+".log"), "ip", nil,
		"netns", "exec", l.names[i], relayBinary(l.t), "start", "--config", path)
}
