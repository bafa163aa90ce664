package dial

import (
	"context"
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
	conn, err := Dialer{Timeout: time.Minute}.dial(t.Context(), func(context.Context, string) ([]net.IPAddr, error) {
		return addrs("127.0.36.2", "127.0.36.3"), nil
	}, address)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	if conn.RemoteAddr().String() != good.String() || machine.lastAddr(address) != good.Addr() {
		t.Errorf("connected to %v; the next connect begins with %v", conn.RemoteAddr(), machine.lastAddr(address))
	}
}
