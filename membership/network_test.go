package membership

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// pair returns two transports and a stream from the first to the second.
func pair(t *testing.T, n *fakeNetwork) (a, b transport, mine, theirs net.Conn) {
	t.Helper()
	a, b = n.transport(address(1)), n.transport(address(2))
	mine, err := a.DialTimeout(address(2), time.Second)
	if err != nil {
		t.Fatal(err)
	}
	return a, b, mine, <-b.StreamCh()
}

func TestNetworkCarriesPacketsAndStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNetwork()
		n.SetDelay(10 * time.Millisecond)
		began := time.Now()
		a, b, mine, theirs := pair(t, n)
		if took := time.Since(began); took != 20*time.Millisecond {
			t.Errorf("dial took %v, want one round trip", took)
		}
		if _, err := a.WriteTo([]byte("ping"), address(2)); err != nil {
			t.Fatal(err)
		}
		p := <-b.PacketCh()
		if string(p.Buf) != "ping" || p.From.String() != address(1) || p.Timestamp.Sub(began) != 30*time.Millisecond {
			t.Errorf("%q from %v after %v", p.Buf, p.From, p.Timestamp.Sub(began))
		}
		if _, err := mine.Write([]byte("hello")); err != nil {
			t.Fatal(err)
		}
		if err := mine.Close(); err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(theirs)
		if string(got) != "hello" || err != nil {
			t.Errorf("unexpected result: %q, %v", got, err)
		}
		if tr := n.Traffic(); tr != (Traffic{Packets: 1, PacketBytes: 4, Streams: 1, StreamBytes: 5}) {
			t.Errorf("unexpected result: %+v", tr)
		}
		if _, err := theirs.Write([]byte("x")); err == nil {
			t.Error("a write to a closed stream succeeded")
		}
	})
}

func TestNetworkCutsOneWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNetwork()
		a, b, mine, theirs := pair(t, n)
		n.Cut(address(1), "10.0.2.1") // a host stands for all its ports
		for _, w := range []struct {
			from transport
			to   string
		}{{a, address(2)}, {b, address(1)}} {
			if _, err := w.from.WriteTo([]byte("x"), w.to); err != nil {
				t.Error(err)
			}
		}
		synctest.Wait()
		if len(b.PacketCh()) != 0 || len(a.PacketCh()) != 1 {
			t.Error("the wrong direction is cut")
		}
		began := time.Now()
		if _, err := b.DialTimeout(address(1), time.Second); err == nil || time.Since(began) != time.Second {
			t.Errorf("dialled over a cut: %v after %v", err, time.Since(began))
		}
		if _, err := mine.Write([]byte("lost")); err != nil {
			t.Error(err)
		}
		n.Heal()
		if _, err := mine.Write([]byte("late")); err != nil { // cannot arrive, because earlier data was lost
			t.Error(err)
		}
		if err := theirs.SetDeadline(time.Now().Add(time.Second)); err != nil {
			t.Error(err)
		}
		if got, err := theirs.Read(make([]byte, 9)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("read %d bytes, %v", got, err)
		}
		if _, err := theirs.Write([]byte("back")); err != nil {
			t.Error(err)
		}
		if got, err := mine.Read(make([]byte, 9)); got != 4 || err != nil {
			t.Errorf("reverse direction: %d bytes, %v", got, err)
		}
	})
}

func TestNetworkKillFreesTheAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNetwork()
		a, _, mine, _ := pair(t, n)
		taken := n.transport(address(2))
		if _, _, err := taken.FinalAdvertiseAddr("", 0); err == nil {
			t.Error("an address was assigned twice")
		}
		n.Kill(address(2))
		if _, err := mine.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("the stream of a killed node: %v", err)
		}
		if _, err := a.DialTimeout(address(2), time.Second); !errors.Is(err, errRefused) {
			t.Errorf("dialled a killed node: %v", err)
		}
		if _, _, err := n.transport(address(2)).FinalAdvertiseAddr("", 0); err != nil {
			t.Errorf("the address is not free: %v", err)
		}
		if _, _, err := n.transport("nowhere").FinalAdvertiseAddr("", 0); err == nil {
			t.Error("a transport with an invalid address works")
		}
	})
}
