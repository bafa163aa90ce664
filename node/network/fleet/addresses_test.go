package fleet

import (
	"log/slog"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestMembersKeepTheCurrentAddressesOfEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		open := func(node string, own ...string) *Addresses {
			return OpenAddresses(filepath.Join(dir, node), node, own, slog.New(slog.DiscardHandler))
		}
		share := func(from, to *Addresses) {
			records, _ := from.all()
			to.merge(records)
		}
		a, b := open("a", "https://new"), open("b")
		var saving sync.WaitGroup
		saving.Go(func() { b.saveLoop(t.Context()) })
		t.Cleanup(saving.Wait)
		b.merge([]httpapi.AddressRecord{{NodeID: "a", URLs: []string{"https://old"}, At: time.Now().Add(time.Hour)}}) // the clock of a was ahead
		share(b, a)
		share(a, b)
		synctest.Wait()
		if got := open("b").Of("a"); !slices.Equal(got, []string{"https://new"}) {
			t.Errorf("after a restart: %q", got)
		}
		a.SetOwn(nil)
		if share(a, b); b.Of("a") != nil {
			t.Errorf("after the setting was removed: %q", b.Of("a"))
		}
	})
}

func TestListSaysWhyASiteLacksAnAddress(t *testing.T) {
	around := Surroundings{
		Announced: []httpapi.MemberAddresses{{Name: "a", URLs: []string{"A"}}, {Name: "b", URLs: []string{"B"}}, {Name: "c", URLs: []string{"C"}}},
		Running:   map[string]bool{"a": true, "b": true},
	}
	for _, c := range []struct{ token, members, working, failing, want string }{
		{"t", "a b", "A B", "C", ""},
		{"t", "a b", "public B", "A C", ""},
		{"t", "a b", "former B", "C", "has not learned A yet"},
		{"t", "a c", "A C", "B", "depends on a alone: has B but cannot connect"},
		{"t", "a", "A", "", "depends on a alone: has not learned B, C yet"},
		{"", "", "A", "", "depends on a alone: learns no addresses without a token"},
		{"", "", "A B", "", ""},
	} {
		e := entry{SiteRecord: httpapi.SiteRecord{Token: c.token, Server: "a", Report: new(httpapi.StoredReport)}}
		e.Report.Reach = &httpapi.SiteReach{Members: strings.Fields(c.members), Working: strings.Fields(c.working), Failing: strings.Fields(c.failing)}
		if got, _, _ := strings.Cut(e.redundancy(around).Note(), ";"); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestOnlyANewAddressOfASiteIsSavedAtOnce(t *testing.T) {
	f := newShopFleet()
	isUrgent := func(working, failing string) bool {
		f.urgent = make(chan struct{}, 1)
		c := shopContact(0)
		c.Report = &httpapi.SiteReport{Reach: &httpapi.SiteReach{Working: strings.Fields(working), Failing: strings.Fields(failing)}}
		f.RecordContact(c)
		return len(f.urgent) > 0
	}
	isUrgent("A", "")
	if learned, switched := isUrgent("A", "B"), isUrgent("B", "A"); !learned || switched {
		t.Errorf("saved after a new address: %t; after a switch: %t", learned, switched)
	}
}

func TestOnlyTheLatestInvitationsKeepTheirServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := OpenAddresses(filepath.Join(t.TempDir(), "a"), "a", []string{"https://a"}, slog.New(slog.DiscardHandler))
		a.SetInvited("first", []string{"https://a"})
		old, _ := a.all()
		for i := range maxInvitationRecords {
			time.Sleep(time.Second)
			a.SetInvited(strconv.Itoa(i), []string{"https://a"})
		}
		_, changed := a.all()
		a.merge(old)
		select {
		case <-changed:
			t.Error("a dropped record would be shared again")
		default:
		}
		if a.Invited("first") != nil || a.Invited("0") == nil || a.Of("a") == nil {
			t.Errorf("got %v, %v and %v", a.Invited("first"), a.Invited("0"), a.Of("a"))
		}
	})
}
