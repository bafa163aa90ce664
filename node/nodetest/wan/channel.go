package wan

import (
	"cmp"
	"math/rand/v2"
	"time"
)

// Traffic counts the IP packets of one direction.
type Traffic struct {
	// Bytes and Packets are what the link carried, and what a carrier would bill. They include IP
	// headers, retransmissions and packets lost on the way.
	Bytes, Packets int64
	// OfferedBytes also includes packets dropped by a full buffer or during an outage.
	OfferedBytes int64
	// Overflows is the number of packets dropped by a full buffer.
	Overflows int64
	// Connects is the number of TCP connection attempts offered, including retransmitted SYNs.
	Connects int64
}

// Counts is the traffic of both directions. Up is from the site to the centre.
type Counts struct {
	Up, Down Traffic
}

// Bytes returns the IP bytes carried in both directions.
func (c Counts) Bytes() int64 { return c.Up.Bytes + c.Down.Bytes }

// channel models one direction of a link. It has no clock and does no I/O.
type channel struct {
	profile   Profile
	random    *rand.Rand
	silent    bool
	busyUntil time.Time // when the last accepted packet has been sent
	traffic   Traffic
}

func newChannel(p Profile, stream uint64) *channel {
	return &channel{profile: p, random: rand.New(rand.NewPCG(p.Seed, stream))}
}

// send accounts for a packet offered at now. It reports whether the packet arrives, and when.
func (c *channel) send(p packet, now time.Time) (due time.Time, arrives bool) {
	size := int64(len(p))
	c.traffic.OfferedBytes += size
	if p.isConnect() {
		c.traffic.Connects++
	}
	if c.silent {
		return time.Time{}, false
	}
	wait := max(0, c.busyUntil.Sub(now))
	if wait > cmp.Or(c.profile.Buffer, time.Second) {
		c.traffic.Overflows++
		return time.Time{}, false
	}
	c.traffic.Bytes += size
	c.traffic.Packets++
	c.busyUntil = now.Add(wait + c.profile.BareTime(size))
	return c.busyUntil.Add(c.profile.RoundTrip / 2), c.random.Float64() >= c.profile.Loss
}
