package wan

import (
	"slices"
	"testing"
	"time"
)

var start = time.Unix(1_000_000, 0)

func packetOfSize(size int) packet {
	p := make(packet, size)
	p[0] = 0x45
	return p
}

func TestPacketsQueueAtTheRateUntilTheBufferIsFull(t *testing.T) {
	c := newChannel(Profile{BitsPerSecond: 8000, RoundTrip: 2 * time.Second, Buffer: 2 * time.Second}, 1)
	var arrivals []time.Duration
	for range 5 {
		if due, ok := c.send(packetOfSize(1000), start); ok {
			arrivals = append(arrivals, due.Sub(start))
		}
	}
	if want := []time.Duration{2 * time.Second, 3 * time.Second, 4 * time.Second}; !slices.Equal(arrivals, want) {
		t.Errorf("arrivals %v, want %v", arrivals, want)
	}
	if want := (Traffic{Bytes: 3000, Packets: 3, OfferedBytes: 5000, Overflows: 2}); c.traffic != want {
		t.Errorf("traffic %+v, want %+v", c.traffic, want)
	}
}

func TestLossDependsOnTheSeedAndCountsAsTraffic(t *testing.T) {
	lostWith := func(seed uint64) (lost []int) {
		c := newChannel(Profile{Loss: 0.05, Seed: seed}, 1)
		for i := range 10_000 {
			if _, ok := c.send(packetOfSize(100), start); !ok {
				lost = append(lost, i)
			}
		}
		if c.traffic.Packets != 10_000 {
			t.Errorf("counted %d packets, want all", c.traffic.Packets)
		}
		return lost
	}
	lost := lostWith(1)
	if len(lost) < 430 || len(lost) > 570 {
		t.Errorf("lost %d of 10,000 packets, want about 500", len(lost))
	}
	if !slices.Equal(lost, lostWith(1)) || slices.Equal(lost, lostWith(2)) {
		t.Error("the lost packets do not follow from the seed")
	}
}
