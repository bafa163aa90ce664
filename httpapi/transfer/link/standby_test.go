package link

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

// slowLink takes a fixed time for each call of Send, and counts probes.
type slowLink struct {
	Link
	takes       time.Duration
	legacy      bool
	near        bool
	connectedAt time.Time
	probes      int
}

func (l *slowLink) Send(_ context.Context, offers []Offer) []spool.Result {
	<-time.After(l.takes)
	return make([]spool.Result, len(offers))
}

func (l *slowLink) Probe(context.Context) error { l.probes++; return nil }

func (l *slowLink) Capabilities() Capabilities { return Capabilities{Legacy: l.legacy} }

func (l *slowLink) Path() Path {
	if time.Now().Before(l.connectedAt) {
		return Path{}
	}
	return Path{RoundTrip: time.Millisecond, Near: l.near}
}

func TestStandbyConnectionIsKeptOnlyWhereItSavesTime(t *testing.T) {
	for name, c := range map[string]struct {
		link    slowLink
		size    int64
		connect time.Duration
		probes  int
	}{
		"slow file":      {slowLink{takes: time.Minute}, 1 << 20, 0, 1},
		"long upload":    {slowLink{takes: 12 * time.Minute}, 1 << 20, 0, 3},
		"slow handshake": {slowLink{takes: time.Minute}, 1 << 20, 10 * time.Second, 1},
		"quick file":     {slowLink{takes: time.Second}, 100 << 10, 0, 0},
		"large file":     {slowLink{takes: time.Second}, 1 << 20, 0, 1},
		"small file":     {slowLink{takes: time.Minute}, 100, 0, 0},
		"near":           {slowLink{takes: time.Minute, near: true}, 1 << 20, time.Millisecond, 0},
		"Node.js":        {slowLink{takes: time.Minute, legacy: true}, 1 << 20, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			c.link.connectedAt = time.Now().Add(c.connect)
			open := WithStandby(func(Endpoint) Link { return &c.link })
			open(Endpoint{}).Send(t.Context(), []Offer{{Arrival: spool.Arrival{Size: c.size}}})
			<-time.After(time.Hour)
			if c.link.probes != c.probes {
				t.Errorf("%s: %d probes, want %d", name, c.link.probes, c.probes)
			}
		})
	}
}
