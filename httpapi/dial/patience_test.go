package dial

import (
	"testing"
	"time"
)

// The state is from the start of an upload at 64 kbit/s, when TCP's timeout is 5.5 s.
func TestUploadThatFillsTheLinkStallsSoon(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	state, now := socketState{least: 500 * ms, smoothed: 1500 * ms, variation: 1000 * ms}, time.Now()
	for name, c := range map[string]struct {
		age    time.Duration
		queued bool
		relay  *Relay
		want   time.Duration
	}{
		"new connection":            {want: 22_000 * ms},
		"old connection":            {age: establishedAfter, want: 4000 * ms},
		"packets wait":              {queued: true, want: 4000 * ms},
		"through a gateway":         {queued: true, relay: &Relay{}, want: 4000 * ms},
		"slow link after the proxy": {queued: true, relay: &Relay{Beyond: time.Second}, want: 22_000 * ms},
	} {
		conn := &Conn{observed: true, state: state, paths: new(paths), openedAt: now.Add(-c.age), busySince: now, queued: c.queued, relay: c.relay}
		if got := conn.stallPatienceLocked(); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
