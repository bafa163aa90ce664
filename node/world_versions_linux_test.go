package node

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// restartWith restarts a node with a setting added after the given text of its configuration.
func (r *resident) restartWith(after, setting string) {
	r.stop()
	path := filepath.Join(r.dir, "relay.yaml")
	text, err := os.ReadFile(path)
	r.world.must(err)
	nodetest.MustWrite(r.world.t, path, strings.Replace(string(text), after, after+", "+setting, 1))
	r.start()
}

// publishPrices puts a version of the shop's price list into the outbox, and waits until it is claimed.
func (r *resident) publishPrices(content string, mtime time.Time) {
	draft, path := filepath.Join(r.dir, "draft"), filepath.Join(r.dir, "out", "shop.prices")
	nodetest.MustWrite(r.world.t, draft, content)
	r.world.must(os.Chtimes(draft, mtime, mtime))
	r.world.must(os.Rename(draft, path))
	nodetest.Eventually(r.world.t, content+" is claimed", func() (bool, string) {
		_, err := os.Stat(path)
		return os.IsNotExist(err), fmt.Sprint(err)
	})
}

func TestNewestVersionWins(t *testing.T) {
	t.Parallel()
	for _, ordered := range []string{"ordered: true", "ordered: false"} {
		simnet.Test(t, func(t *testing.T) {
			w := newWorld(t, "n1", "n2", "n3")
			n1, n2, shop := w.members[0], w.members[1], w.addSite("shop")
			awaitPrices := func(want string) {
				nodetest.Eventually(t, "the shop has the version "+want, func() (bool, string) {
					got, err := os.ReadFile(filepath.Join(shop.dir, "in", "shop.prices"))
					return string(got) == want, fmt.Sprint(string(got), err)
				})
			}
			w.must(os.Mkdir(filepath.Join(n1.dir, "sent"), 0o750))
			n1.restartWith("spool: out", ordered+", after: { archive: sent }")
			shop.restartWith("spool: in", "on_conflict: replace")

			n1.publishPrices("from the future", time.Now().AddDate(1, 0, 0))
			awaitPrices("from the future")
			shop.stop()
			for years := range 5 { // they form a batch
				n1.publishPrices(fmt.Sprint(years, " years old"), time.Now().AddDate(-years, 0, 0))
			}
			shop.start()
			n1.awaitEmptyOutbox()
			awaitPrices("4 years old")
			w.must(os.Remove(filepath.Join(shop.dir, "in", "shop.prices")))
			_, err := n1.adminClient().Resend(t.Context(), httpapi.Resend{Since: time.Unix(1, 0), Until: time.Now().AddDate(200, 0, 0)}, nil)
			w.must(err)
			n1.awaitEmptyOutbox()
			awaitPrices("4 years old")

			shop.stop()
			n1.publishPrices("Monday", time.Now())
			n1.stop()
			time.Sleep(time.Second)
			n2.publishPrices("Tuesday", time.Now())
			shop.start()
			awaitPrices("Tuesday")
			n1.start()
			n1.send(shop, "offers")
			shop.await("offers")
			n1.awaitEmptyOutbox()
			awaitPrices("Tuesday")
			isCounted := func(s httpapi.Spool) bool { return s.Outbox != nil && s.Outbox.Superseded == 1 && s.Dead == 0 }
			if spools := n1.Spools().Spools; !slices.ContainsFunc(spools, isCounted) {
				t.Errorf("Monday's list is not counted as superseded: %+v", spools)
			}
			trace, err := n1.adminClient().Trace(t.Context(), "shop.prices", true)
			w.must(err)
			if !slices.ContainsFunc(trace.Steps, func(s httpapi.Step) bool { return s.Superseded }) {
				t.Errorf("no step is superseded: %+v", trace.Steps)
			}
		})
	}
}
