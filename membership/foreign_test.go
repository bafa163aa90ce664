package membership

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// openWithSeed opens node i with a network id and one seed.
func openWithSeed(l *testNetwork, i int, networkID string, seed int) *Pool {
	return l.open(i, address(i), func(c *Config) { c.Meta.NetworkID, c.Seeds = networkID, []string{address(seed)} })
}

func reportsForeignSeed(p *Pool, seed int) bool {
	return slices.Equal(p.ForeignSeeds(), []string{address(seed)})
}

// Two nodes that met before one had a network id keep each other in memberlist, so their joins
// succeed although each rejects the other.
func TestSeedThatLaterAdoptsAnotherNetworkIsForeign(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestNetwork(t)
		x, y := openWithSeed(l, 1, networkX, 2), openWithSeed(l, 2, "", 1)
		l.within(5*time.Second, "the nodes admit each other", func() bool { return alive(x) == 2 && alive(y) == 2 })
		y.Update(func(m *Meta) { m.NetworkID = networkY })
		bothReport := func() bool { return reportsForeignSeed(x, 2) && reportsForeignSeed(y, 1) }
		l.within(30*time.Second, "both nodes report the foreign seed", bothReport)
		time.Sleep(2 * refusalRetention)
		if !bothReport() {
			t.Errorf("the foreign seeds changed to %v and %v", x.ForeignSeeds(), y.ForeignSeeds())
		}
	})
}

// A node that is stopping lists itself as left and still listens, so a join to it succeeds.
func TestForeignSeedStaysForeignWhileItRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestNetwork(t)
		y, x := openWithSeed(l, 2, networkY, 1), openWithSeed(l, 1, networkX, 2)
		l.within(5*time.Second, "the node reports the foreign seed", func() bool { return reportsForeignSeed(x, 2) })
		if err := y.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(30 * time.Second)
		if !reportsForeignSeed(x, 2) {
			t.Errorf("the foreign seeds are %v while the seed is stopping", x.ForeignSeeds())
		}
		if err := y.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(30 * time.Second)
		if !reportsForeignSeed(x, 2) {
			t.Errorf("the foreign seeds are %v while the seed is down", x.ForeignSeeds())
		}
		time.Sleep(refusalRetention)
		if seeds := x.ForeignSeeds(); len(seeds) > 0 {
			t.Errorf("the foreign seeds are %v long after the seed stopped", seeds)
		}
	})
}

func TestWipedSeedIsNoLongerForeign(t *testing.T) {
	for name, advertised := range map[string]string{"same address": address(2), "other advertised address": address(3)} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newTestNetwork(t)
				y, x := openWithSeed(l, 2, networkY, 1), openWithSeed(l, 1, networkX, 2)
				l.within(5*time.Second, "the node reports the foreign seed", func() bool { return reportsForeignSeed(x, 2) })
				if err := y.Close(t.Context()); err != nil {
					t.Fatal(err)
				}
				l.open(3, advertised, func(c *Config) { c.Seeds = []string{address(1)} })
				l.net.Alias(address(2), advertised)
				l.within(30*time.Second, "the seed is not foreign", func() bool { return alive(x) == 2 && len(x.ForeignSeeds()) == 0 })
			})
		})
	}
}

func TestOnlyAnOlderRaftLogKeepsGenerationsApart(t *testing.T) {
	for name, c := range map[string]struct {
		generation uint64
		hasState   bool
		isAdmitted bool
	}{
		"the same generation":             {200, true, true},
		"an older log":                    {100, true, false},
		"the log of the first generation": {0, true, false},
		"an older generation and no log":  {100, false, true},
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
