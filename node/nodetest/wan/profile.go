package wan

import "time"

// Profile describes a link. Both directions have the same properties and are independent of each
// other. The zero value is a link without a rate limit, delay, loss or NAT.
type Profile struct {
	Name          string
	BitsPerSecond int64         // of IP packets; 0 means unlimited
	RoundTrip     time.Duration // when the buffers are empty
	Loss          float64       // fraction of packets lost, from 0 to 1
	Seed          uint64        // selects which packets are lost

	// Buffer is the longest time that a packet waits to be sent. A packet that would wait longer is
	// dropped. 0 means one second.
	Buffer time.Duration

	// NAT hides the site behind another address. The NAT silently drops packets that belong to no
	// TCP connection or UDP exchange that the site started.
	NAT bool
	// NATIdleTimeout removes a mapping that has carried no packet for this long. 0 means never.
	NATIdleTimeout time.Duration
}

// Broadband returns the profile "wan": a fast link between continents.
func Broadband() Profile {
	return Profile{Name: "wan", BitsPerSecond: 100e6, RoundTrip: 80 * time.Millisecond, Buffer: 80 * time.Millisecond}
}

// LTE returns the profile "lte": a mobile link with poor reception.
func LTE() Profile {
	return Profile{Name: "lte", BitsPerSecond: 5e6, RoundTrip: 60 * time.Millisecond, Loss: 0.01, Buffer: 500 * time.Millisecond}
}

// Satellite returns the profile "sat": a geostationary satellite link.
func Satellite() Profile {
	return Profile{Name: "sat", BitsPerSecond: 1e6, RoundTrip: 600 * time.Millisecond, Buffer: time.Second}
}

// GPRS returns the profile "2g": a second-generation mobile link with a deep buffer.
func GPRS() Profile {
	return Profile{Name: "2g", BitsPerSecond: 64e3, RoundTrip: 500 * time.Millisecond, Buffer: 4 * time.Second}
}

// Worst returns the profile "worst": the worst link on which files must still flow.
func Worst() Profile {
	return Profile{Name: "worst", BitsPerSecond: 16e3, RoundTrip: 2 * time.Second, Loss: 0.05, Buffer: 4 * time.Second}
}

// BareTime returns the time that the link needs to send size bytes, without headers, delay or loss.
func (p Profile) BareTime(size int64) time.Duration {
	if p.BitsPerSecond == 0 {
		return 0
	}
	return time.Duration(float64(size) * 8 / float64(p.BitsPerSecond) * float64(time.Second))
}
