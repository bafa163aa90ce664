package membership

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyAnOlderRaftLogKeepsGenerationsApart(t *testing.T) {
	for name, c := range map[string]struct {
		generation uint64
		hasState   bool
		isAdmitted bool
	}{
		"the same generation":            {200, true, true},
		"an older log":                   {100, true, false},
		"the log of an earlier release":  {0, true, false},
		"an older generation and no log": {100, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newTestNetwork(t, address(1))
				open := func(i int, generation uint64, hasState bool) *Pool {
					return l.open(i, address(i), func(c *Config) {
						c.Meta.NetworkID, c.Meta.NetworkGeneration, c.Meta.HasState = networkX, generation, hasState
					})
				}
				newer, other := open(1, 200, true), open(2, c.generation, c.hasState)
				time.Sleep(time.Minute)
				want := 1
				if c.isAdmitted {
					want = 2
				}
				if !allSee([]*Pool{newer, other}, want) {
					t.Errorf("the nodes see %d and %d members, want %d", alive(newer), alive(other), want)
				}
				met := other.OtherGenerations()
				if hasMetNewer := len(met) == 1 && met[0].NetworkGeneration == 200; hasMetNewer != (c.generation < 200) {
					t.Errorf("the second node has met %+v", met)
				}
			})
		})
	}
}

func TestGenerationInMetaRoundTrips(t *testing.T) {
	for _, keys := range []string{"", "abcd"} {
		m := fullMeta()
		m.Keys, m.NetworkGeneration = keys, 1<<50+3
		b, err := m.encode()
		if err != nil || b[1] != revisionGeneration {
			t.Fatalf("encoded %x, %v", b, err)
		}
		if got, err := decodeMeta(b); err != nil || got != m {
			t.Errorf("decoded %+v, %v", got, err)
		}
		if _, err := decodeMeta(b[:len(b)-1]); err == nil {
			t.Error("a truncated generation was accepted")
		}
	}
}
