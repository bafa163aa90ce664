package wan

import (
	"encoding/binary"
	"net/netip"
	"testing"
	"time"
)

const flagSYN, flagACK = 0x02, 0x10

func tcpPacket(source, destination string, flags byte) packet {
	from, to := netip.MustParseAddrPort(source), netip.MustParseAddrPort(destination)
	p := packetOfSize(40)
	p[protocolOffset], p[33] = protocolTCP, flags
	copy(p[sourceOffset:], from.Addr().AsSlice())
	copy(p[destinationOffset:], to.Addr().AsSlice())
	binary.BigEndian.PutUint16(p[20:], from.Port())
	binary.BigEndian.PutUint16(p[22:], to.Port())
	return p
}

func TestNATMappingExpiresWhenIdle(t *testing.T) {
	const site, public, centre = "10.77.0.2:4000", "10.77.0.100:4000", "10.77.0.1:80"
	n, now := newNAT(time.Minute), start
	for i, step := range []struct {
		after    time.Duration
		from, to string
		flags    byte
		want     bool
	}{
		{0, centre, public, flagSYN, false},
		{0, site, centre, flagACK, false},
		{0, site, centre, flagSYN, true},
		{0, centre, site, flagACK, false},
		{50 * time.Second, centre, public, flagACK, true},
		{50 * time.Second, site, centre, flagACK, true},
		{61 * time.Second, centre, public, flagACK, false},
		{0, site, centre, flagACK, false},
		{0, site, centre, flagSYN, true},
	} {
		translate := n.inbound
		if step.from == site {
			translate = n.outbound
		}
		now = now.Add(step.after)
		if got := translate(tcpPacket(step.from, step.to, step.flags), now); got != step.want {
			t.Errorf("step %d, %+v: forwarded = %v", i, step, got)
		}
	}
}
