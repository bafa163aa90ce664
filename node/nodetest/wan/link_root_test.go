//go:build root && linux

package wan

import (
	"bytes"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func mustOpen(t *testing.T, p Profile) *Link {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root: it creates network namespaces")
	}
	l, err := Open(p)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	return l
}

// mustConnect returns both ends of a new connection from the site to the centre.
func mustConnect(t *testing.T, l *Link) (site, centre net.Conn) {
	t.Helper()
	ln, err := l.Centre.Listen(0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ln.Close() }()
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	if site, err = l.Site.DialContext(t.Context(), "tcp", net.JoinHostPort(CentreAddress, port)); err != nil {
		t.Fatal(err)
	}
	if centre, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = site.Close(), centre.Close() })
	return site, centre
}

func mustWrite(t *testing.T, to net.Conn, data []byte) {
	t.Helper()
	if _, err := to.Write(data); err != nil {
		t.Fatal(err)
	}
}

func mustRead(t *testing.T, from net.Conn, want []byte) {
	t.Helper()
	_ = from.SetReadDeadline(time.Now().Add(time.Minute))
	got := make([]byte, len(want))
	if _, err := io.ReadFull(from, got); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("the data did not arrive intact: %v", err)
	}
}

// mustLose writes to the site's end, waits for a retransmission, and checks that nothing arrived.
func mustLose(t *testing.T, l *Link, site, centre net.Conn, data []byte) {
	t.Helper()
	l.ResetCounts()
	mustWrite(t, site, data)
	nodetest.Eventually(t, "a retransmission", func() (bool, string) {
		return l.Counts().Up.OfferedBytes >= 2*int64(len(data)), "none"
	})
	_ = centre.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	if n, err := centre.Read(make([]byte, 1)); !os.IsTimeout(err) {
		t.Fatalf("read %d bytes, %v; want silence", n, err)
	}
}

func TestLinkLimitsTheRateAndCountsIPBytes(t *testing.T) {
	t.Parallel()
	p := Profile{BitsPerSecond: 400e3, RoundTrip: 100 * time.Millisecond}
	l := mustOpen(t, p)
	site, centre := mustConnect(t, l)
	data, begin := Incompressible(1, 10_000).Data, time.Now()
	mustWrite(t, site, data)
	mustRead(t, centre, data)
	if took, least := time.Since(begin), p.BareTime(10_000)+p.RoundTrip/2; took < least {
		t.Errorf("the transfer took %v, want at least %v", took, least)
	}
	if c := l.Counts(); c.Up.Bytes < 10_000+7*40 || c.Down.Bytes == 0 || c.Up.Connects == 0 || c.Down.Connects != 0 {
		t.Errorf("counts %+v", c)
	}
}

func TestConnectionSurvivesAnOutage(t *testing.T) {
	t.Parallel()
	l := mustOpen(t, Profile{})
	site, centre := mustConnect(t, l)
	data := Incompressible(1, 1000).Data
	l.Silence()
	mustLose(t, l, site, centre, data)
	l.Restore()
	mustRead(t, centre, data)
}

func TestRebindingSilencesOnlyOldConnections(t *testing.T) {
	t.Parallel()
	l := mustOpen(t, Profile{NAT: true})
	oldSite, oldCentre := mustConnect(t, l)
	data := Incompressible(1, 1000).Data
	l.Rebind()
	mustLose(t, l, oldSite, oldCentre, data)

	site, centre := mustConnect(t, l)
	mustWrite(t, centre, data)
	mustRead(t, site, data)
	if before, after := oldCentre.RemoteAddr().(*net.TCPAddr).IP, centre.RemoteAddr().(*net.TCPAddr).IP; before.Equal(after) {
		t.Errorf("the site's public address is still %v", after)
	}
}

func TestCloseKillsRemainingProcesses(t *testing.T) {
	t.Parallel()
	l := mustOpen(t, Profile{})
	cmd := l.Site.Command(t.Context(), "sh", "-c", "echo started; exec sleep 60")
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err == nil {
		_, err = out.Read(make([]byte, 1))
	}
	if err == nil {
		err = l.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	if cmd.Wait() == nil {
		t.Error("the process ran to its end")
	}
}
