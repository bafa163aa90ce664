//go:build unix

package delivery

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// Files arrive while collectors fail in various ways, leave and drain, gossip is wrong, and the
// uploader restarts. After the faults end, every file has reached its collectors.
func TestEverythingArrivesAfterAnyChange(t *testing.T) {
	for seed := range tier.Sample[uint64](t, 3, 12) { // more seeds have found no further bug
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			modes := []fsm.Mode{fsm.ModeAll, fsm.ModeOne, fsm.ModeKey}
			ids := []string{"a", "b", "d"}
			mode := modes[seed%3]
			b := newFixture(t, to("c"), cluster("c", mode, ids...))
			b.cfg.MaxLoaded = 1
			var mu sync.Mutex
			fault := map[string]int{}
			b.net.setResponder(func(to string, o link.Offer, _ bool) error {
				mu.Lock()
				defer mu.Unlock()
				switch fault[to] {
				case 1:
					return failWith(link.Refused, link.CodeUnreachable)
				case 2:
					return failWith(link.Unknown, link.CodeCut)
				case 3:
					if len(o.Name)%2 == 0 {
						return failWith(link.Refused, "full")
					}
				case 4:
					return &link.Error{Outcome: link.Refused, Status: 503, Code: "unavailable"}
				}
				return nil
			})
			b.start()
			var files []string
			for step := range 40 {
				switch rng.IntN(8) {
				case 0, 1:
					some := numbered("f"+strings.Repeat("x", step), rng.IntN(90))
					files = append(files, some...)
					b.drop(some...)
				case 2, 3:
					mu.Lock()
					fault[ids[rng.IntN(3)]] = rng.IntN(5)
					mu.Unlock()
				case 4:
					b.up.SetDown(down(fsm.CollectorID(ids[rng.IntN(3)])))
				case 5:
					b.stop()
					b.start()
				case 6:
					cl := cluster("c", mode, ids...)
					if i := rng.IntN(4); i < 3 && mode != fsm.ModeAll {
						cl.Collectors = slices.Delete(cl.Collectors, i, i+1)
					}
					b.routes(to("c"), cl)
				case 7:
					if mode != fsm.ModeAll {
						b.routes(to("c"), draining(cluster("c", mode, ids...), fsm.CollectorID(ids[rng.IntN(3)])))
					}
				}
				b.advance(time.Duration(rng.IntN(5000)) * time.Millisecond)
			}
			mu.Lock()
			clear(fault)
			mu.Unlock()
			b.up.SetDown(nil)
			b.routes(to("c"), cluster("c", mode, ids...))
			b.advance(3 * time.Minute)
			have := map[string]bool{}
			for _, id := range ids {
				got := b.net.received(id)
				for _, f := range got {
					have[f] = true
				}
				if mode == fsm.ModeAll && len(got) != len(files) {
					t.Errorf("seed %d: %s has %d files, want %d", seed, id, len(got), len(files))
				}
			}
			if len(have) != len(files) {
				t.Errorf("seed %d: %d files arrived, want %d", seed, len(have), len(files))
			}
			b.wantEmpty()
			b.stop()
		})
	}
}
