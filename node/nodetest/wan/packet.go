package wan

import (
	"encoding/binary"
	"net/netip"
)

// packet is an IPv4 packet (RFC 791). All methods except isIPv4 require that isIPv4 is true.
type packet []byte

const (
	protocolTCP = 6
	protocolUDP = 17

	// Offsets in the IP header.
	protocolOffset    = 9
	checksumOffset    = 10
	sourceOffset      = 12
	destinationOffset = 16
)

func (p packet) isIPv4() bool { return len(p) >= 20 && p[0]>>4 == 4 && len(p) >= p.headerLength() }

func (p packet) headerLength() int { return int(p[0]&0x0f) * 4 }

// transport returns the TCP or UDP header and the data after it. It returns nil for other protocols
// and for fragments after the first.
func (p packet) transport() []byte {
	body := p[p.headerLength():]
	isFirstFragment := binary.BigEndian.Uint16(p[6:])&0x1fff == 0
	hasTCPHeader := p[protocolOffset] == protocolTCP && len(body) >= 20
	hasUDPHeader := p[protocolOffset] == protocolUDP && len(body) >= 8
	hasHeader := hasTCPHeader || hasUDPHeader
	if !isFirstFragment || !hasHeader {
		return nil
	}
	return body
}

// isConnect reports whether p opens a TCP connection: it has the SYN flag without the ACK flag.
func (p packet) isConnect() bool {
	const syn, ack = 0x02, 0x10
	header := p.transport()
	return header != nil && p[protocolOffset] == protocolTCP && header[13]&(syn|ack) == syn
}

// endpoints returns the source and destination of a packet that has a transport header.
func (p packet) endpoints() (source, destination netip.AddrPort) {
	header := p.transport()
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte(p[sourceOffset:])), binary.BigEndian.Uint16(header)),
		netip.AddrPortFrom(netip.AddrFrom4([4]byte(p[destinationOffset:])), binary.BigEndian.Uint16(header[2:]))
}

// setAddress replaces the address at offset in a packet that has a transport header, and updates
// the checksums.
func (p packet) setAddress(offset int, address netip.Addr) {
	before := [4]byte(p[offset:])
	after := address.As4()
	copy(p[offset:], after[:])
	updateChecksum(p[checksumOffset:], before, after)
	if p[protocolOffset] == protocolTCP {
		updateChecksum(p.transport()[16:], before, after)
		return
	}
	clear(p.transport()[6:8]) // the UDP checksum is optional
}

// updateChecksum adjusts an Internet checksum for a changed address (RFC 1624, equation 3).
func updateChecksum(field []byte, before, after [4]byte) {
	sum := uint32(^binary.BigEndian.Uint16(field))
	for i := 0; i < 4; i += 2 {
		sum += uint32(^binary.BigEndian.Uint16(before[i:])) + uint32(binary.BigEndian.Uint16(after[i:]))
	}
	for sum > 0xffff {
		sum = sum&0xffff + sum>>16
	}
	binary.BigEndian.PutUint16(field, ^uint16(sum))
}
