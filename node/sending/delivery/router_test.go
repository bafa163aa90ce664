package delivery

import (
	"log/slog"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func TestModeAllGivesEachCollectorACopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a", "b"))
		b.start()
		files := numbered("f", 300)
		b.drop(files...)
		b.advance(time.Second)
		b.wantHas("a", files...)
		b.wantHas("b", files...)
		b.wantEmpty()
		b.stop()
	})
}

// A cluster without a mode behaves like mode all: a refused file waits for the collector that lacks
// it.
func TestEmptyModeGivesEachCollectorACopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", "", "a", "b"))
		dead := b.unreachable("a")
		b.start()
		files := numbered("f", 20)
		b.drop(files...)
		b.advance(2 * time.Minute)
		if n := len(b.net.offersTo("b")); n != len(files) {
			t.Errorf("b was offered %d files, want each once", n)
		}
		dead.Store(false)
		b.advance(2 * time.Minute)
		b.wantHas("a", files...)
		b.wantHas("b", files...)
		b.wantEmpty()
		b.stop()
	})
}

func TestModeOneSpreadsFilesWithoutCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a", "b"))
		b.start()
		b.drop(numbered("f", 400)...)
		b.advance(time.Second)
		a, c := len(b.net.received("a")), len(b.net.received("b"))
		if a+c != 400 || a < 100 || c < 100 {
			t.Fatalf("a has %d, b has %d of 400", a, c)
		}
		b.wantEmpty()
		b.stop()
	})
}

func TestModeKeyKeepsFilesTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cl := cluster("c", fsm.ModeKey, "a", "b", "c3")
		cl.Key = regexp.MustCompile(`^([a-z]+)-`)
		b := newFixture(t, to("c"), cl)
		b.start()
		for _, k := range []string{"ape", "bee", "cat", "dog", "eel", "fox", "gnu"} {
			b.drop(k+"-1", k+"-2", k+"-3")
		}
		b.advance(time.Second)
		home := map[string]string{}
		for _, c := range []string{"a", "b", "c3"} {
			for _, content := range b.net.received(c) {
				key, _, _ := strings.Cut(content, "-")
				if h := home[key]; h != "" && h != c {
					t.Fatalf("key %s is at %s and at %s", key, h, c)
				}
				home[key] = c
			}
		}
		if len(home) != 7 {
			t.Fatalf("%d keys arrived, want 7", len(home))
		}
		b.wantEmpty()
		b.stop()
	})
}

// Rendezvous hashing moves only the routing keys of the removed collector.
func TestRoutingKeyMovesOnlyWithItsCollector(t *testing.T) {
	all := []fsm.CollectorID{"a", "b", "c", "d"}
	moved, stayed := 0, 0
	for _, key := range numbered("k", 1000) {
		before, after := slices.MinFunc(all, routing.Prefer(key)), slices.MinFunc(all[:3], routing.Prefer(key))
		switch {
		case before == "d":
			moved++
		case before != after:
			t.Fatalf("key %s moved from %s to %s", key, before, after)
		default:
			stayed++
		}
	}
	if moved < 150 || moved > 350 {
		t.Errorf("%d of 1000 keys were at one of four collectors", moved)
	}
}

func TestFileWaitsForAnUnknownOrEmptyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		byEnding := ruleset{func(name string) []fsm.ClusterName {
			return map[string][]fsm.ClusterName{".a": {"none"}, ".b": {"empty"}, ".x": {"c"}}[filepath.Ext(name)]
		}, nil}
		b := newFixture(t, byEnding, cluster("c", fsm.ModeAll, "a"), cluster("empty", fsm.ModeAll))
		b.start()
		b.drop("1.a", "2.b", "3.n", "4.x")
		b.advance(time.Second)
		b.wantHas("a", "4.x")
		for _, reason := range []string{"cluster none is unknown", "cluster empty has no inboxes"} {
			if s := b.dump(); !strings.Contains(s, reason) {
				t.Errorf("%q is not reported:\n%s", reason, s)
			}
		}
		b.routes(byEnding, cluster("none", fsm.ModeAll, "n"), cluster("empty", fsm.ModeAll, "e"), cluster("c", fsm.ModeAll, "a"))
		b.advance(time.Second)
		b.wantHas("n", "1.a")
		b.wantHas("e", "2.b")
		if left := b.remaining(); len(left) != 1 || left[0] != "3.n" {
			t.Errorf("left %v, want only 3.n", left)
		}
		b.stop()
	})
}

func TestNewRulesDoNotAffectQueuedFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("old"), cluster("old", fsm.ModeAll, "a"), cluster("new", fsm.ModeAll, "n"))
		dead := b.unreachable("a")
		b.start()
		b.drop("before")
		b.advance(time.Second)
		b.up.SetRoutes(Routes{Rules: to("new"), Table: b.r.Table})
		b.drop("after")
		b.advance(time.Minute)
		b.wantHas("n", "after")
		dead.Store(false)
		b.advance(time.Second)
		b.wantHas("a", "before")
		b.wantEmpty()
		b.stop()
	})
}

func TestReloadKeepsFilesThatAreNotLoaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c1", "c2"), cluster("c1", fsm.ModeAll, "a"), cluster("c2", fsm.ModeAll, "b"))
		b.cfg.MaxLoaded = 1
		taken := 1 << 20
		b.net.setResponder(func(to string, _ link.Offer, _ bool) error {
			if taken--; to == "b" && (taken > 1<<19 || taken < 0) {
				return failWith(link.Refused, link.CodeUnreachable)
			}
			return nil
		})
		b.start()
		files := numbered("f", 1500)
		b.drop(files...)
		b.advance(10 * time.Second)
		b.wantHas("a", files...)
		b.net.mu.Lock()
		taken = 600 // b accepts more files than were in memory, and then fails again
		b.net.mu.Unlock()
		b.advance(time.Minute)
		b.up.SetRoutes(b.r)
		b.advance(time.Minute)
		b.net.setResponder(nil)
		b.advance(2 * time.Minute)
		b.wantHas("a", files...)
		b.wantHas("b", files...)
		b.wantEmpty()
		b.stop()
	})
}

// Routing a file and applying a table both hold the uploader's lock, so they must stay cheap in a
// large cluster.
func BenchmarkThousandCollectors(b *testing.B) {
	for _, mode := range []fsm.Mode{fsm.ModeOne, fsm.ModeKey, fsm.ModeAll} {
		ob, err := outbox.Open(b.Context(), outbox.Config{Dir: b.TempDir()})
		if err != nil {
			b.Fatal(err)
		}
		r := Routes{Rules: to("c"), Table: tableOf(cluster("c", mode, numbered("a", 1000)...))}
		cfg := Config{MaxConn: 8, MaxLoaded: 4096, Network: func() string { return "" }, Logger: slog.New(slog.DiscardHandler)}
		up := Open(cfg, ob, (&fakeNet{}).open, r)
		b.Run(string(mode)+"/file", func(b *testing.B) {
			for b.Loop() {
				up.admit(intake.File{Name: "f"})
			}
		})
		b.Run(string(mode)+"/table", func(b *testing.B) {
			for b.Loop() {
				up.SetRoutes(r)
			}
		})
		if err := up.Close(b.Context()); err != nil {
			b.Error(err)
		}
		if err := ob.Close(); err != nil {
			b.Error(err)
		}
	}
}
