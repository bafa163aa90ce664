package fleet

import (
	"log/slog"
	"path/filepath"
	"slices"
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
