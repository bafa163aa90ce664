package fleet

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// shopFleet is the book of the member hub, whose shops poll every five minutes.
type shopFleet struct {
	*Book
	around Surroundings
}

func newShopFleet() *shopFleet {
	f := &shopFleet{NewBook("hub", slog.New(slog.DiscardHandler)), Surroundings{Running: map[string]bool{"hub": true}}}
	f.SetEpoch("term 1", 0)
	return f
}

func shopContact(i int) httpapi.SiteContact {
	name := fmt.Sprint("shop-", i)
	return httpapi.SiteContact{NodeID: name, Every: 5 * time.Minute, Caller: httpapi.Caller{Token: name, Site: name, Key: "old"}}
}

// run lets the first shops poll for a while, and returns the reason of the problem afterwards.
func (f *shopFleet) run(shops int, d time.Duration) string {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(5 * time.Minute) {
		for i := range shops {
			f.RecordContact(shopContact(i))
		}
	}
	return findCutOff(f.listed(time.Now()), f.around, time.Now()).condition().Reason
}

func TestShopsThatCloseEveryNightAreCutOffOnlyAtAnUnusualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShopFleet()
		for i := range 28 {
			open := []time.Duration{12, 12, 12, 12, 12, 6, 0}[i%7] * time.Hour
			if i == 17 { // the clocks change
				time.Sleep(time.Hour)
			}
			if reason := f.run(4, open) + f.run(0, day-open); reason != "" {
				t.Fatalf("night %d: %s", i, reason)
			}
		}
		f.run(4, 3*time.Hour)
		if got, want := f.run(0, 20*time.Minute), "4 sites are cut off from the centre (shop-0, shop-1, shop-2, …): all used the member hub"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		if s := f.List(f.around)[0]; !s.CutOff || strings.Contains(s.Remedy, "power") {
			t.Errorf("got %+v", s)
		}
		if reason := f.run(4, time.Minute); reason != "" {
			t.Errorf("after the recovery: %s", reason)
		}
	})
}

func TestCutOffNamesWhatTheSilentSitesShare(t *testing.T) {
	stopHub := func(f *shopFleet) { f.around = Surroundings{Stopped: map[string]time.Time{"hub": time.Now()}} }
	for name, c := range map[string]struct {
		event     func(*shopFleet)
		remaining int // of ten shops
		want      string
	}{
		"a first night":            {func(*shopFleet) {}, 0, ""},
		"the member stops":         {stopHub, 8, "the member hub, which is not running"},
		"it stops at night":        {func(f *shopFleet) { f.run(0, time.Hour); stopHub(f) }, 0, ""},
		"it is removed":            {func(f *shopFleet) { f.around.Running = nil }, 0, "the member hub, which is not running"},
		"it restarts":              {func(f *shopFleet) { f.awaitSites() }, 0, "since the member hub restarted"},
		"most return to it":        {func(f *shopFleet) { f.awaitSites() }, 7, ""},
		"its network key changes":  {func(f *shopFleet) { f.around.Keys = []string{"new"} }, 8, "the network key old"},
		"it gains a network key":   {func(f *shopFleet) { f.around.Keys = []string{"new", "old"} }, 8, ""},
		"most steady sites vanish": {func(f *shopFleet) { f.run(10, 2*day) }, 4, "6 sites"},
		"a few of them vanish":     {func(f *shopFleet) { f.run(10, 2*day) }, 6, ""},
		"they vanish one by one": {func(f *shopFleet) {
			for shops := 10; shops > 0; shops-- {
				f.run(shops, 13*time.Hour)
			}
		}, 0, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newShopFleet()
			f.run(10, time.Hour)
			c.event(f)
			if got := f.run(c.remaining, 20*time.Minute); !strings.Contains(got, c.want) || c.want == "" && got != "" {
				t.Errorf("%s: got %q, want %q", name, got, c.want)
			}
		})
	}
}

func TestSiteWhoseClockIsFarAheadIsStuck(t *testing.T) {
	f := newShopFleet()
	f.RecordContact(shopContact(0))
	report := func(node string, token int, offset time.Duration) []httpapi.Site {
		c := shopContact(token)
		c.NodeID, c.Clock = node, time.Now().Add(offset)
		f.RecordClock(c)
		f.around.Receivers = map[string]Receiver{}
		f.addUncertified(f.around.Receivers)
		return f.List(f.around)
	}
	if s := report("shop-0", 1, 40*day)[0]; s.ClockOffsetS != 0 {
		t.Errorf("the token of another site has set the clock: %+v", s)
	}
	if s := report("shop-0", 0, -40*day)[0]; !s.Condition().OK() || s.ClockText() != "its clock is 40 days behind" {
		t.Errorf("behind: %+v", s)
	}
	if s := report("shop-0", 0, 40*day)[0]; s.Status != httpapi.StatusStuck || !strings.Contains(s.Reason, "40 days ahead") {
		t.Errorf("ahead: %+v", s)
	}
	f.RecordContact(shopContact(0))
	if all := report("shop-1", 1, 40*day); len(all) != 2 || !all[0].Condition().OK() || all[1].Code != spool.CodeClock || f.Has("shop-1") {
		t.Errorf("one clock is corrected, and a new site has a wrong one: %+v", all)
	}
}

func TestFurtherRestartNeitherEndsNorRaisesACutOff(t *testing.T) {
	for returning, want := range map[int]bool{0: true, 7: false} {
		synctest.Test(t, func(t *testing.T) {
			f, path := newShopFleet(), filepath.Join(t.TempDir(), "sites.json")
			f.run(10, time.Hour)
			f.awaitSites()
			f.run(returning, time.Hour)
			f.run(0, time.Hour)
			if err := f.Save(path, "ours"); err != nil {
				t.Fatal(err)
			}
			f = newShopFleet()
			if err := f.Load(path, "ours"); err != nil {
				t.Fatal(err)
			}
			f.awaitSites()
			if got := f.run(0, time.Hour); (got != "") != want {
				t.Errorf("%d shops have returned: got %q", returning, got)
			}
			if got := f.run(10, time.Minute); got != "" {
				t.Errorf("all shops have returned: got %q", got)
			}
		})
	}
}
