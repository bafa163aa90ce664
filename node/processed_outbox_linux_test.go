package node

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// startEmptyCollector starts the stopped collector with a new inbox.
func (p retainingPair) startEmptyCollector() {
	in := p.collector.path("in")
	p.collector.must(errors.Join(os.RemoveAll(in), os.RemoveAll(p.collector.path("data")), os.Mkdir(in, 0o750)))
	p.collector.start()
}

func TestRefillAfterAReloadOfTheOutboxIsFlagged(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newRetainingPair(t)
		p.collector.must(p.collector.Close())
		nodetest.MustWrite(t, p.sender.path("relay.yaml"), staticNodeSettings+`uploaders: [ { spool: out, name: out, nexthop: '"c"', rate: 10MB/s } ]`)
		p.sender.reloadFails(0)
		p.startEmptyCollector()
		p.awaitFiles("a", "b")
		p.awaitRetained(2)
		if n := p.sender.outboxes.Statuses()[0].Outbox.PossibleDuplicates; n != 2 {
			t.Errorf("%d files were flagged, want 2", n)
		}
		p.processA()
	})
}

func TestFormerOutboxStaysOpenWhileItRetainsFiles(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newRetainingPair(t)
		awaitOutboxes := func(outboxes, retained int) {
			t.Helper()
			nodetest.Eventually(t, fmt.Sprintf("%d outboxes with %d retained files", outboxes, retained), func() (bool, string) {
				p.sender.outboxes.Check()
				spools, n := p.sender.Spools().Spools, 0
				for _, s := range spools {
					n += s.Retained.Files
				}
				return len(spools) == outboxes && n == retained, fmt.Sprintf("%+v", spools)
			})
		}
		out := p.sender.path("out")
		p.sender.must(errors.Join(os.Rename(out, p.sender.path("old")), os.Mkdir(out, 0o750)))
		nodetest.Eventually(t, "the former outbox is recorded", func() (bool, string) {
			return len(mustIndex[any](t, p.sender.path("data"), datadir.FormersFile, "outboxes").All()) == 1, ""
		})
		p.sender.must(p.sender.Close())
		p.sender.start() // the former outbox now closes as soon as it is empty
		awaitOutboxes(2, 2)
		awaitOutboxes(2, 2)

		p.collector.must(p.collector.Close())
		p.startEmptyCollector()
		p.awaitFiles("a", "b")
		p.sender.must(errors.Join(os.Remove(p.collector.path("in/a")), os.Remove(p.collector.path("in/b"))))
		awaitOutboxes(1, 0)
	})
}
