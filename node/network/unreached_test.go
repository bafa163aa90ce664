package network

import (
	"testing"
	"time"
)

func TestSiteIsUnreachedOnlyIfItIsInContactDuringTheOutage(t *testing.T) {
	var u unreachedSites
	start := time.Now()
	for _, c := range []struct {
		now, contact time.Duration // in seconds
		absent, want bool
	}{
		{now: 0, contact: -1},
		{now: 50, contact: 1}, // sent before the link failed
		{now: 100, contact: 1, absent: true},
		{now: 101, contact: 101}, // the site has returned
		{now: 150, contact: 101},
		{now: 161, contact: 161},
		{now: 180, contact: 161, want: true},
		{now: 200, contact: 161, absent: true},
	} {
		if got := u.observe(outage{"c1", start}, c.absent, start.Add(c.contact*time.Second), start.Add(c.now*time.Second)); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
