package dial

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// A busy LAN delays some handshakes. A collector that stayed distant after that would get the long
// backoffs of a metered link.
func TestPeerIsNearDespiteOneSlowHandshake(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ln.Close() }()
	conn, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	p := new(paths)
	c := newConn(conn, "peer:1", time.Millisecond, testStall, p)
	defer func() { _ = c.Close() }()
	if !c.observed {
		t.Skip("the kernel does not report round trips")
	}
	// Relabel the connection, because a loopback address is always near.
	c.to, c.near, c.state.least = netip.MustParseAddr("192.0.2.1"), false, 3*nearRoundTrip
	p.recordConnect("peer:1", netip.AddrPortFrom(c.to, 1))
	nodetest.Eventually(t, "the peer is near", func() (bool, string) {
		_, _ = c.Write([]byte("x"))
		m := c.Measure()
		return m.Near && p.measured("peer:1").Near, "round trip " + m.RoundTrip.String()
	})
}
