package linktest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// itemOffers returns n offers whose idempotency keys are ids of one outbox.
func itemOffers(prefix string, n int) []link.Offer {
	outbox := spool.NewSpoolID()
	offers := make([]link.Offer, n)
	for i := range offers {
		offers[i] = NewOffer(fmt.Sprint(prefix, i), 10)
		offers[i].Key = spool.ID{Spool: outbox, Epoch: 7, Seq: uint64(1000 + 2*i)}.String()
	}
	return offers
}

// testRetain checks that every kind of receipt says whether the file should be retained, and has a worker's load.
func testRetain(f *fixture) {
	first := NewOffer("first", 1)
	large := NewOffer("large", largeFile)
	resumed := NewOffer("resumed", 100)
	resumed.Resume = true
	batch := itemOffers("item", 3)
	requests := [][]link.Offer{{first}, {large}, {resumed}, batch}
	if !f.collector.Legacy {
		requests = append(requests, []link.Offer{first}, []link.Offer{batch[0], NewOffer("last", 1)}) // duplicates
	}
	for _, offers := range requests {
		for _, r := range f.mustDeliver(offers...) {
			if r.Receipt.Retain != f.collector.AcknowledgesProcessed {
				f.Errorf("the receipt of %s has Retain %t", r.Receipt.Name, r.Receipt.Retain)
			}
			if hasLoad := r.Receipt.Load != nil; hasLoad != f.collector.isWorker {
				f.Errorf("the receipt of %s has the load %v", r.Receipt.Name, r.Receipt.Load)
			}
		}
	}
}

// testAsk checks the states of unread, removed and unsent files, and that a query stores nothing.
func testAsk(f *fixture) {
	items := itemOffers("item", 3)
	offers := []link.Offer{items[1], NewOffer("removed", 1), items[0], NewOffer("unread", 1)}
	keys := []string{items[2].Key, "never-sent"}
	for _, o := range offers {
		keys = append(keys, o.Key)
	}
	if !f.collector.AcknowledgesProcessed {
		for range 2 { // before and after the link knows the collector's protocol
			_, err := f.link.Ask(f.Context(), cluster, keys)
			f.wantError(err, link.Refused, link.CodeNotAcknowledged)
			f.mustDeliver(offers[0])
		}
		f.checkFiles()
		return
	}
	f.mustDeliver(offers...)
	for _, o := range offers[:2] {
		if err := os.Remove(filepath.Join(f.collector.dir, o.Name)); err != nil {
			f.Fatal(err)
		}
		delete(f.want, o.Name)
	}
	unknown := spool.Processing{State: spool.ProcessingUnknown}
	done := spool.Processing{State: spool.ProcessingDone}
	pending := spool.Processing{State: spool.ProcessingPending}
	got, err := f.open(f.collector.Endpoint).Ask(f.Context(), cluster, keys)
	if want := []spool.Processing{unknown, unknown, done, done, pending, pending}; err != nil || !slices.Equal(got, want) {
		f.Errorf("got the states %v, %v; want %v", got, err, want)
	}
	_, err = f.link.Ask(f.Context(), "other", keys)
	f.wantError(err, link.Refused, "wrong-cluster")
	f.checkFiles()
}

// testAskWithoutResponse checks that a lost response is not taken for a collector that has declined.
func testAskWithoutResponse(f *fixture) {
	if f.collector.Legacy {
		f.Skip("a link may answer for the Node.js collector without a request")
	}
	for _, fail := range []func(){func() { f.collector.SetFault(Disconnect) }, f.collector.Stop} {
		fail()
		_, err := f.link.Ask(f.Context(), cluster, []string{"a"})
		f.wantError(err, link.Refused, link.CodeUnreachable)
		_, err = f.link.Follow(f.Context(), cluster, spool.Follow{})
		f.wantError(err, link.Refused, link.CodeUnreachable)
	}
}

// testAfter checks that no file is published after a file that the collector does not know.
func testAfter(f *fixture) {
	first := NewOffer("first", 1)
	f.mustDeliver(first)
	for i, sizes := range [][]int{{1}, {largeFile}, {1, 2, 3}, {largeFile, 1}} {
		offersAfter := func(key string) (offers []link.Offer) {
			for j, size := range sizes {
				o := NewOffer(fmt.Sprintf("after-%d-%d", i, j), size)
				o.After = key
				o.InOrder = true
				offers = append(offers, o)
			}
			return offers
		}
		if f.collector.Legacy {
			f.mustDeliver(offersAfter("lost")...)
			continue
		}
		for _, r := range f.send(offersAfter("lost")...) {
			f.wantError(r.Err, link.Refused, link.CodeAfterUnknown)
		}
		f.checkFiles()
		f.mustDeliver(offersAfter(first.Key)...)
	}
	f.checkFiles()
}
