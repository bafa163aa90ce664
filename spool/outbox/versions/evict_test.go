//go:build unix

package versions

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// deliver sends a version of 10 bytes a minute later, and reports whether its base was in the cache.
func (f *fixture) deliver(name, version int) bool {
	time.Sleep(time.Minute)
	had := f.Has(SlotOf(fmt.Sprint(name), "prices"))
	_ = f.keep(fmt.Sprint(name), fmt.Sprintf("%5d%5d", name, version)) // the next call shows the result
	return had
}

func TestCacheServesAsManyNamesAsFit(t *testing.T) {
	for _, names := range []int{36, 44, 120} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, 400)
			for round := range 5 {
				bases := 0
				for name := range names {
					if f.deliver(name, round) {
						bases++
					}
				}
				if round >= 2 && bases != min(names, 40) {
					t.Errorf("in round %d, %d of %d names had a base", round, bases, names)
				}
			}
			if got := f.Usage().IsTooSmall; got != (names > 40) {
				t.Errorf("with %d names, IsTooSmall is %t", names, got)
			}
			if time.Sleep(missReported); f.Usage().IsTooSmall {
				t.Error("an old miss is still reported")
			}
		})
	}
}

func TestUniqueNamesSpareARecurringVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 30)
		f.deliver(0, 1)
		f.deliver(0, 2)
		f.reopen(30)
		for name := 1; name < 100; name++ {
			f.deliver(name, 1)
		}
		if !f.deliver(0, 3) || f.Usage().IsTooSmall {
			t.Errorf("the base is gone, or the cache counts as too small: %+v", f.Usage())
		}
	})
}

func TestNamesThatHaveEndedGiveWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 20)
		for name := range 5 {
			f.deliver(name, 1)
			if f.deliver(name, 2); !f.deliver(name, 3) {
				t.Errorf("the third version of name %d has no base", name)
			}
		}
		time.Sleep(staleAfter)
		if f.deliver(9, 1); !f.deliver(9, 2) {
			t.Error("stale versions have kept a new name out")
		}
	})
}

func TestPatchDisplacesAnotherVersionButNotItsBase(t *testing.T) {
	f := newFixture(t, 8)
	for _, content := range []string{"b--1", "b--2", "a--1"} {
		f.must(f.keep(content[:1], content))
	}
	_, err := f.patch("a")
	f.must(err)
	f.want("a", 8)
}
