package simnet

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

const hubAddress = "hub:80"

func listenAtHub(t *testing.T) net.Listener {
	t.Helper()
	ln, err := Of(t).Host("hub").Listen(t.Context(), ":80", dial.NoKeepAlive)
	must(t, err)
	return ln
}

// hubPair connects the default host to the host "hub".
func hubPair(t *testing.T) (client, server dial.Socket) {
	t.Helper()
	ln := listenAtHub(t)
	return Dial(t, hubAddress), mustAccept(t, ln)
}

func wantDuration(t *testing.T, want time.Duration, f func()) {
	t.Helper()
	start := time.Now()
	if f(); time.Since(start) != want {
		t.Errorf("took %v, want %v", time.Since(start), want)
	}
}

func wantSilence(t *testing.T, c net.Conn) {
	t.Helper()
	must(t, c.SetReadDeadline(time.Now().Add(time.Hour)))
	wantErr(t, readErr(c), os.ErrDeadlineExceeded)
	must(t, c.SetReadDeadline(time.Time{}))
}

func TestLocalDelayAppliesInsideAHost(t *testing.T) {
	Test(t, func(t *testing.T) {
		Of(t).Host(DefaultHost).SetLocalDelay(time.Millisecond)
		ln := Listen(t, "127.0.0.1:0")
		client, server := Dial(t, ln.Addr().String()), mustAccept(t, ln)
		wantDuration(t, time.Millisecond, func() {
			must(t, client.Close())
			if err := readErr(server); !errors.Is(err, io.EOF) {
				t.Errorf("got %v, want EOF", err)
			}
		})
	})
}

func TestHostsHaveTheirOwnLoopbackAndAddress(t *testing.T) {
	Test(t, func(t *testing.T) {
		_, server := hubPair(t)
		tester := Of(t).Host(DefaultHost)
		if got := server.RemoteAddr().(*net.TCPAddr).AddrPort().Addr(); got != tester.Addr() {
			t.Errorf("the hub sees %v, want %v", got, tester.Addr())
		}
		_, err := tester.Dial(t.Context(), "localhost:80", dial.NoKeepAlive)
		wantErr(t, err, syscall.ECONNREFUSED)
		_, err = tester.Listen(t.Context(), hubAddress, dial.NoKeepAlive)
		wantErr(t, err, syscall.EADDRNOTAVAIL)
		Of(t).SetName("hub")
		if _, err = tester.Dial(t.Context(), hubAddress, dial.NoKeepAlive); dial.Cause(err) != "name not found" {
			t.Errorf("got %v for a name that was removed", err)
		}
	})
}

func TestDelayAppliesToEachDirectionAndIsMeasured(t *testing.T) {
	Test(t, func(t *testing.T) {
		Of(t).Host("hub").SetDelay(300 * time.Millisecond)
		var client, server net.Conn
		wantDuration(t, 600*time.Millisecond, func() { client, server = hubPair(t) })
		mustWrite(t, client, "a")
		mustWrite(t, client, "b")
		wantDuration(t, 300*time.Millisecond, func() { mustRead(t, server, "ab") })
		must(t, dial.Dialer{From: Machine(t)}.Check(t.Context(), hubAddress))
		if got := Machine(t).Measured(hubAddress); got.RoundTrip != 600*time.Millisecond || !got.Distant() {
			t.Errorf("measured %+v", got)
		}
	})
}

func TestCutHoldsBackOneDirectionUntilItHeals(t *testing.T) {
	Test(t, func(t *testing.T) {
		client, server := hubPair(t)
		Of(t).Cut(DefaultHost, "hub")
		mustWrite(t, client, "held")
		mustWrite(t, server, "passes")
		mustRead(t, client, "passes")
		wantSilence(t, server)
		Of(t).Heal()
		mustRead(t, server, "held")
	})
}

func TestConnectThroughACutIsRetriedAndTimesOut(t *testing.T) {
	Test(t, func(t *testing.T) {
		listenAtHub(t)
		Of(t).Isolate("hub")
		wantDuration(t, 127*time.Second, func() {
			_, err := Machine(t).Plain(t.Context(), hubAddress)
			wantErr(t, err, syscall.ETIMEDOUT)
		})
		time.AfterFunc(2*time.Second, Of(t).Heal)
		wantDuration(t, 3*time.Second, func() { Dial(t, hubAddress) })
	})
}

func TestIsolatedHostReachesItself(t *testing.T) {
	Test(t, func(t *testing.T) {
		Of(t).Isolate(DefaultHost)
		client, server := loopbackPair(t)
		mustWrite(t, client, "a")
		mustRead(t, server, "a")
		Of(t).Isolate(server.LocalAddr().String())
		mustWrite(t, client, "b")
		wantSilence(t, server)
	})
}

func TestResetEndsOnlyTheSelectedConnections(t *testing.T) {
	Test(t, func(t *testing.T) {
		client, server := hubPair(t)
		localClient, localServer := loopbackPair(t)
		Of(t).Reset("hub", Anywhere)
		wantErr(t, readErr(client), syscall.ECONNRESET)
		wantErr(t, readErr(server), syscall.ECONNRESET)
		mustWrite(t, localClient, "a")
		mustRead(t, localServer, "a")
	})
}

// A host that loses power forgets its connections. Its peer learns that only when it sends data.
func TestResetThatACutDropsIsRepeatedForNewData(t *testing.T) {
	Test(t, func(t *testing.T) {
		client, server := hubPair(t)
		Of(t).Isolate("hub")
		must(t, errors.Join(server.SetLinger(0), server.Close()))
		Of(t).Heal()
		wantSilence(t, client)
		mustWrite(t, client, "a")
		wantErr(t, readErr(client), syscall.ECONNRESET)
	})
}

func TestDialerNoticesUnacknowledgedData(t *testing.T) {
	Test(t, func(t *testing.T) {
		listenAtHub(t)
		c, err := dial.Dialer{From: Machine(t), Stall: 5 * time.Second}.Dial(t.Context(), hubAddress)
		must(t, err)
		Of(t).Isolate("hub")
		mustWrite(t, c, "fits into the buffer")
		wantDuration(t, 5*time.Second, func() { wantErr(t, readErr(c), os.ErrDeadlineExceeded) })
	})
}

func TestPacketsAreDelayedAndACutLosesThem(t *testing.T) {
	Test(t, func(t *testing.T) {
		network, anyAddr := Of(t), netip.AddrPortFrom(netip.IPv4Unspecified(), 53)
		from, fromErr := network.Host("a").ListenPacket(anyAddr)
		to, toErr := network.Host("b").ListenPacket(anyAddr)
		must(t, errors.Join(fromErr, toErr))
		send := func(text string) {
			_, err := from.WriteTo([]byte(text), net.UDPAddrFromAddrPort(netip.AddrPortFrom(network.Host("b").Addr(), 53)))
			must(t, err)
		}
		network.Partition([]string{"a"}, []string{"b"})
		send("lost")
		network.Heal()
		network.Host("a").SetDelay(time.Second)
		send("late")
		wantDuration(t, time.Second, func() {
			buf := make([]byte, 4)
			if _, _, err := to.ReadFrom(buf); err != nil || string(buf) != "late" {
				t.Errorf("read %q, %v", buf, err)
			}
		})
	})
}
