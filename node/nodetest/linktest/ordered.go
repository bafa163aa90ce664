package linktest

import (
	"fmt"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// testInOrder checks that no offer with InOrder is published after a failed offer.
func testInOrder(f *fixture) {
	offers := func(round, n int) (all []link.Offer) {
		for i := range n {
			o := NewOffer(fmt.Sprintf("ordered-%d-%d", round, i), 3000) // too large to share a digest in a compact batch
			o.InOrder = true
			all = append(all, o)
		}
		return all
	}
	f.mustDeliver(offers(0, 1)...) // the link learns the capabilities
	before := f.collector.requests.Load()
	batches := f.link.Capabilities().Batches
	f.mustDeliver(offers(1, 5)...)
	if n := f.collector.requests.Load() - before; batches && n != 1 {
		f.Errorf("the link can send batches, but five files took %d requests", n)
	}
	spoilers := []func(*link.Offer){func(o *link.Offer) { o.Name = "sub/" + o.Name }}
	if !f.collector.Legacy {
		spoilers = append(spoilers, func(o *link.Offer) { o.Digest = &spool.Digest{} }, func(o *link.Offer) { o.Name = "." + o.Name })
	}
	for i, spoil := range spoilers {
		all := offers(2+i, 5)
		spoil(&all[2])
		for j, r := range f.send(all...) {
			switch {
			case j < 2 && r.Err != nil, j == 2 && r.Err == nil:
				f.Errorf("case %d, file %d: error %v", i, j, r.Err)
			case j < 2:
				f.expect(all[j])
			case j > 2:
				f.wantError(r.Err, link.Refused, link.CodeBehind)
			}
		}
		f.checkFiles()
	}
}
