package dial

import (
	"net"
	"net/netip"
	"strconv"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func TestSecondAddressIsUsedIfTheFirstIsSilent(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.36.3:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ln.Close() }()
	good := netip.MustParseAddrPort(ln.Addr().String())
	nodetest.BlackHole(t, "127.0.36.2:"+strconv.Itoa(int(good.Port())))
	address := "hub.test:" + strconv.Itoa(int(good.Port()))
	from := NewMachine(fixedLookup{ips: addrs("127.0.36.2", "127.0.36.3")})
	conn, err := Dialer{From: from, Timeout: time.Minute}.Dial(t.Context(), address)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	if conn.RemoteAddr().String() != good.String() || from.paths.lastAddr(address) != good.Addr() {
		t.Errorf("connected to %v; the next connect begins with %v", conn.RemoteAddr(), from.paths.lastAddr(address))
	}
}
