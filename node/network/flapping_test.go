package network

import (
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/membership"
)

func TestFlappingMemberIsAbsentUntilItIsSteady(t *testing.T) {
	c := census{now: time.Now()}
	for name, tc := range map[string]struct {
		outage, back time.Duration
		relapses     int
		isPresent    bool
	}{
		"before the warning":     {30 * time.Second, time.Second, 2, true},
		"during the warning":     {time.Minute, time.Second, 2, false},
		"steady again":           {time.Minute, 10 * time.Second, 2, true},
		"after a stop":           {time.Hour, time.Second, 0, true},
		"after a single relapse": {time.Hour, time.Second, 1, true},
	} {
		g := membership.Member{State: membership.StateAlive, Since: c.now.Add(-tc.back)}
		g.Outage = membership.Outage{Since: c.now.Add(-tc.outage), Relapses: tc.relapses}
		if c.isPresent(g) != tc.isPresent {
			t.Errorf("%s: isPresent is not %t", name, tc.isPresent)
		}
	}
}

func TestCrashingMemberGetsNoAdviceAboutPorts(t *testing.T) {
	got := census{}.condition(absence{name: "n3", flapping: &flapping{crashes: true}})
	if !strings.Contains(got.Remedy, "the log of n3") || strings.Contains(got.Remedy, "port") {
		t.Errorf("got the remedy %q", got.Remedy)
	}
}
