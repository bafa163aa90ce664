//go:build root && linux

package systemtest

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// awaitUpBytes waits until the link has carried n bytes from the site since the last reset.
func (w *wanWorld) awaitUpBytes(n int64) {
	w.t.Helper()
	nodetest.Within(w.t, waitLimit, fmt.Sprintf("%d bytes on the link", n), func() (bool, string) {
		counts := w.link.Counts()
		return counts.Up.Bytes >= n, fmt.Sprintf("%+v", counts)
	})
}

// checkUpBytes checks that the site has sent at most factor times the bytes of files.
func (w *wanWorld) checkUpBytes(factor float64, files ...wan.File) {
	w.t.Helper()
	counts := w.link.Counts()
	ratio := float64(counts.Up.Bytes) / float64(wan.TotalBytes(files))
	w.t.Logf("%.2f bytes sent per payload byte; %+v", ratio, counts)
	if ratio > factor {
		w.t.Errorf("the site sent %.2f bytes per payload byte, want at most %.2f", ratio, factor)
	}
}

func TestFilesCrossTheWorstLinkBothWays(t *testing.T) {
	t.Parallel()
	w := newWANWorld(t, wan.Worst())
	upOut, upIn := w.upstream()
	downOut, downIn := w.downstream()
	files := append(wan.Readings(0, 3), wan.Incompressible(1, 20<<10))
	w.drop(upOut, files...)
	w.drop(downOut, files...)
	w.centre.startReady()
	w.site.start()
	w.await(upIn, files...)
	w.await(downIn, files...)
	upOut.awaitEmpty(waitLimit)
	downOut.awaitEmpty(waitLimit)
	t.Logf("%+v", w.link.Counts())
}

func TestSendCrossesTheWorstLink(t *testing.T) {
	t.Parallel()
	w := newWANWorld(t, wan.Worst())
	_, in := w.upstream()
	w.centre.startReady()
	w.centre.awaitCollector(in.id)
	file := wan.Incompressible(1, 20<<10)
	path := filepath.Join(w.mkdir("send"), file.Name)
	w.writeFile(path, string(file.Data))
	send := w.command(w.site, "send", "--addr", "https://"+wan.CentreAddress+":10088", "--to", "up", path)
	send.Env = append(send.Env, "BUCKET_RELAY_TOKEN_FILE="+w.tokenFile)
	if out, err := send.CombinedOutput(); err != nil {
		t.Fatalf("send: %v\n%s", err, out)
	}
	w.await(in, file)
}

// The whole file fits into the socket buffer and needs twice the response timeout to leave it. The
// collector receives only 8 KiB/s.
func TestSlowBodyIsSentOnce(t *testing.T) {
	waitingSlots.parallel(t)
	w := newWANWorld(t, wan.Profile{BitsPerSecond: 64e3, RoundTrip: 100 * time.Millisecond, Buffer: 4 * time.Second})
	out, in := w.upstream()
	w.start()
	w.deliver(out, in, wan.Readings(0, 1)...)
	file := wan.Incompressible(1, 100<<10)
	w.deliver(out, in, file)
	if failed := failedAttempts(w.site); len(failed) > 0 {
		t.Errorf("attempts have failed: %v", failed)
	}
	w.checkUpBytes(1.3, file)
}

// failedAttempts returns the failed attempts of a node's first outbox, by error code.
func failedAttempts(n *node) map[string]uint64 {
	var all httpapi.Spools
	n.spools(&all)
	return all.Spools[0].Outbox.Failures
}

// The file is smaller than 1 MiB.
func TestUploadResumesAfterAnOutage(t *testing.T) {
	waitingSlots.parallel(t)
	w := newWANWorld(t, wan.Profile{BitsPerSecond: 1e6, RoundTrip: 400 * time.Millisecond, Buffer: 200 * time.Millisecond})
	out, in := w.upstream()
	w.start()
	file := wan.Incompressible(1, 600<<10)
	w.link.ResetCounts()
	w.drop(out, file)
	w.awaitUpBytes(400 << 10)
	w.link.Silence()
	nodetest.Within(t, waitLimit, "the site to notice the outage", func() (bool, string) {
		target := targetOf(w.site, in.id)
		return target.State == httpapi.TargetBackoff, fmt.Sprintf("%+v", target)
	})
	w.link.Restore()
	w.await(in, file)
	w.checkUpBytes(1.45, file)
	if len(failedAttempts(w.site)) == 0 {
		t.Error("the outage counts as no failed attempt")
	}
}

// The collector does not notice the rebinding, so the retry must take the file over from the
// earlier request.
func TestUploadResumesAfterARebinding(t *testing.T) {
	waitingSlots.parallel(t)
	w := newWANWorld(t, wan.Profile{BitsPerSecond: 2e6, RoundTrip: 60 * time.Millisecond, Buffer: 200 * time.Millisecond, NAT: true})
	out, in := w.upstream()
	w.start()
	file := wan.Incompressible(1, 900<<10)
	w.link.ResetCounts()
	w.drop(out, file)
	w.awaitUpBytes(600 << 10)
	w.link.Rebind()
	start := time.Now()
	w.await(in, file)
	t.Logf("the file arrived %v after the rebinding", time.Since(start))
	w.checkUpBytes(1.35, file)
	if connects := w.link.Counts().Up.Connects; connects > 5 {
		t.Errorf("%d connections, so the collector rejected retries", connects)
	}
}

// Every pooled connection is dead after a rebinding. Trying each would send the file several times.
func TestRebindingRetiresAllIdleConnections(t *testing.T) {
	waitingSlots.parallel(t)
	w := newWANWorld(t, wan.Profile{BitsPerSecond: 100e6, RoundTrip: 60 * time.Millisecond, NAT: true})
	out, in := w.upstream()
	w.start()
	w.deliver(out, in, wan.Readings(0, 1)...)
	var large []wan.File
	for seed := range uint64(8) {
		large = append(large, wan.Incompressible(seed, 3<<20))
	}
	if counts := w.deliver(out, in, large...); counts.Up.Connects == 0 {
		t.Fatal("the site used only one connection, so the test proves nothing")
	}
	w.link.Rebind()
	start := time.Now()
	file := wan.Incompressible(9, 1000)
	counts := w.deliver(out, in, file)
	t.Logf("the file arrived %v after the rebinding", time.Since(start))
	if counts.Up.Bytes > 20<<10 { // one handshake and the retransmissions on one connection take 12 KB
		t.Errorf("the site sent %d bytes, so it tried several dead connections", counts.Up.Bytes)
	}
}

// The backlog needs more than one period, and the silence outlasts the stall timeout.
func TestFlappingLinkDrainsItsBacklog(t *testing.T) {
	t.Parallel()
	const up, down = 40 * time.Second, 20 * time.Second
	w := newWANWorld(t, wan.Profile{BitsPerSecond: 128e3, RoundTrip: 500 * time.Millisecond, Buffer: time.Second})
	out, in := w.upstream()
	w.start()
	files := append(wan.Readings(0, 100), wan.Incompressible(1, 900<<10))
	w.link.ResetCounts()
	w.drop(out, files...)
	done := make(chan struct{})
	t.Cleanup(func() { <-done })
	go func() {
		defer close(done)
		for silent := false; ; silent = !silent {
			change, length := w.link.Restore, up
			if silent {
				change, length = w.link.Silence, down
			}
			change()
			select {
			case <-time.After(length):
			case <-t.Context().Done():
				return
			}
		}
	}()
	w.await(in, files...)
	w.checkUpBytes(1.5, files...)
}

// The pause exceeds four of Go's keep-alive intervals.
func TestConnectionSurvivesAnIdleMinute(t *testing.T) {
	t.Parallel()
	w := newWANWorld(t, wan.Profile{BitsPerSecond: 5e6, RoundTrip: 60 * time.Millisecond})
	w.site.net.heartbeat = "5m"
	out, in := w.upstream()
	w.start()
	for i := range 3 {
		w.deliver(out, in, wan.Readings(i, 1)...)
	}
	// The last watermark follows its file, and on a busy machine it does so late.
	nodetest.Within(t, 15*time.Second, "five seconds without traffic", func() (bool, string) {
		w.link.ResetCounts()
		<-time.After(5 * time.Second)
		counts := w.link.Counts()
		return counts.Bytes() == 0, fmt.Sprintf("%+v", counts)
	})
	<-time.After(30 * time.Second) // the centre closes the connections that were dialed and never used
	w.link.ResetCounts()
	<-time.After(35 * time.Second)
	if counts := w.link.Counts(); counts.Bytes() > 0 {
		t.Errorf("the idle link has carried %+v", counts)
	}
	reading := wan.Readings(3, 1)
	w.drop(out, reading...)
	w.await(in, reading...)
	<-time.After(5 * time.Second)
	counts := w.link.Counts()
	t.Logf("%d bytes; %+v", counts.Bytes(), counts)
	if counts.Up.Connects > 0 || counts.Bytes() > 1200 {
		t.Error("want no new connection and at most 1200 bytes")
	}
}

// Eight uploads keep over a second of data in the link's buffer, and the SYN waits behind it.
func TestConnectSurvivesOurOwnQueue(t *testing.T) {
	waitingSlots.parallel(t)
	link := openLink(t, wan.Profile{BitsPerSecond: 256e3, RoundTrip: 12 * time.Millisecond, Buffer: 4 * time.Second})
	ln, err := link.Centre.Listen(0)
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer func() { _ = ln.Close() }()
	address := fmt.Sprintf("%s:%d", wan.CentreAddress, ln.Addr().(*net.TCPAddr).Port)
	connect := func(timeout time.Duration) (conn net.Conn, err error) {
		err = link.Site.Do(func() (err error) {
			conn, err = dial.Dialer{Timeout: timeout, Stall: time.Minute}.Dial(t.Context(), address)
			return err
		})
		return conn, err
	}
	var uploads []net.Conn
	for range 8 {
		site, err := connect(time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		centre, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _, _ = site.Close(), centre.Close() }()
		wg.Go(func() { _, _ = io.Copy(io.Discard, centre) })
		uploads = append(uploads, site)
	}
	for _, conn := range uploads {
		wg.Go(func() { _, _ = conn.Write(make([]byte, 1<<20)) })
	}
	nodetest.Within(t, waitLimit, "a full buffer", func() (bool, string) {
		counts := link.Counts()
		return counts.Up.Bytes > 160<<10, fmt.Sprintf("%+v", counts)
	})
	conn, err := connect(500 * time.Millisecond)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("the handshake took %v", dial.Of(conn).Measure().RoundTrip)
	_ = conn.Close()

	available, _ := os.ReadFile("/proc/sys/net/ipv4/tcp_available_congestion_control")
	sockets, err := link.Site.Command(t.Context(), "ss", "--tcp", "--info").Output()
	if err != nil || bytes.Contains(available, []byte("bbr")) && !bytes.Contains(sockets, []byte("bbr")) {
		t.Errorf("the uploads do not use BBR: %v\n%s", err, sockets)
	}
}

// The resolver waits a second for the first name server, which is twice the connect timeout.
func TestDeliverySurvivesASilentNameServer(t *testing.T) {
	waitingSlots.parallel(t)
	w, host := newWorld(t), openLink(t, wan.Profile{}).Site
	serveNames(t, host, "127.0.0.3:53")
	resolver := filepath.Join(w.dir, "resolv.conf")
	w.writeFile(resolver, "nameserver 10.77.0.9\nnameserver 127.0.0.3\noptions timeout:1\n")
	table := filepath.Join(w.dir, "names.yaml")
	w.writeFile(table, "clusters: { c: [ { id: c, address: depot.test, port: 10100 } ] }\n")
	out, in, config := w.mkdir("out"), w.mkdir("in"), filepath.Join(w.dir, "node.yaml")
	w.writeFile(config, fmt.Sprintf("name: n\ndata_dir: %q\nhttp: 127.0.0.1:10088\ninsecure: true\nnetwork: { static: %q }\n", w.mkdir("data"), table)+
		fmt.Sprintf("collectors: [ { spool: %q, cluster: c, id: c, address: 127.0.0.1, port: 10100 } ]\n", in)+
		fmt.Sprintf("uploaders: [ { spool: %q, nexthop: [ { match: '', cluster: c } ] } ]\n", out))
	w.writeFile(filepath.Join(out, "a"), "content")
	command := slices.Concat(host.Prefix(), []string{
		"unshare", "--mount", "sh", "-c", `mount --bind "$0" /etc/resolv.conf && exec "$@"`, resolver, relayBinary(t), "start", "--config", config,
	})
	startProcess(t, filepath.Join(w.dir, "n.log"), command[0], nil, command[1:]...)
	nodetest.Within(t, waitLimit, "the file", func() (bool, string) {
		names, err := listNames(in)
		return slices.Contains(names, "a"), fmt.Sprint(names, err)
	})
}

// serveNames runs a name server on host that resolves every name to 127.0.0.1.
func serveNames(t *testing.T, host *wan.Host, address string) {
	var conn net.PacketConn
	if err := host.Do(func() (err error) { conn, err = net.ListenPacket("udp", address); return err }); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	t.Cleanup(func() { _ = conn.Close(); wg.Wait() })
	wg.Go(func() {
		const header, typeA = 12, 1 // RFC 1035, 4.1
		for query := make([]byte, 512); ; {
			_, from, err := conn.ReadFrom(query)
			if err != nil {
				return
			}
			question := query[header : header+bytes.IndexByte(query[header:], 0)+5]
			response := slices.Concat(query[:2], []byte{0x81, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}, question)
			if question[len(question)-3] == typeA {
				response[7] = 1 // one answer
				response = append(response, 0xc0, header, 0, typeA, 0, 1, 0, 0, 0, 60, 0, 4, 127, 0, 0, 1)
			}
			_, _ = conn.WriteTo(response, from)
		}
	})
}
