package linktest

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
)

// fixture is one test of the suite, with its collector and link.
type fixture struct {
	*testing.T
	open      link.Opener
	collector *Collector
	link      link.Link
	want      map[string][]byte // the files that the collector should have
}

// NewOffer returns an offer of size bytes. Its content and idempotency key are derived from the name.
func NewOffer(name string, size int) link.Offer {
	seed := sha256.Sum256([]byte(name))
	content := bytes.Repeat(seed[:], size/len(seed)+1)[:size]
	digest := spool.Digest(sha256.Sum256(content))
	return link.Offer{
		Arrival: spool.Arrival{Key: fmt.Sprintf("key-%x", seed[:8]), Name: name, Size: int64(size), Digest: &digest},
		Cluster: cluster,
		Body:    bytes.NewReader(content),
	}
}

// send calls Send and checks what must hold for every call.
func (f *fixture) send(offers ...link.Offer) []spool.Result {
	f.Helper()
	before := slices.Clone(offers)
	results := f.link.Send(f.Context(), offers)
	if len(results) != len(offers) {
		f.Fatalf("Send returned %d results for %d offers", len(results), len(offers))
	}
	for i, o := range offers {
		if b := before[i]; o.Arrival != b.Arrival || o.Body != b.Body || o.Resume != b.Resume {
			f.Errorf("Send modified the offer of %s", b.Name)
		}
	}
	return results
}

// mustDeliver sends the offers and requires a receipt for each.
func (f *fixture) mustDeliver(offers ...link.Offer) []spool.Result {
	f.Helper()
	results := f.send(offers...)
	for i, r := range results {
		o := offers[i]
		if r.Err != nil || r.Receipt.ID != o.Key || r.Receipt.Size != o.Size {
			f.Fatalf("%s: got %+v, %v; want a receipt for %s with %d bytes", o.Name, r.Receipt, r.Err, o.Key, o.Size)
		}
		f.expect(o)
	}
	return results
}

// mustFail requires a *link.Error with the outcome and code, and returns it.
func (f *fixture) mustFail(err error, outcome link.Outcome, code string) *link.Error {
	f.Helper()
	e, ok := errors.AsType[*link.Error](err)
	if !ok {
		f.Fatalf("got the error %v, want a *link.Error with the code %s", err, code)
	}
	if e.Outcome != outcome || e.Code != code {
		f.Fatalf("got %v with the outcome %v, want %s and %v", e, e.Outcome, code, outcome)
	}
	return e
}

// expect records that the collector should have the file.
func (f *fixture) expect(o link.Offer) {
	f.Helper()
	content := make([]byte, o.Size)
	if _, err := io.ReadFull(io.NewSectionReader(o.Body, 0, o.Size), content); err != nil {
		f.Fatal(err)
	}
	f.want[o.Name] = content
}

// checkFiles waits until the collector has exactly the expected files.
func (f *fixture) checkFiles() {
	f.Helper()
	nodetest.Eventually(f, fmt.Sprintf("the files %q", slices.Sorted(maps.Keys(f.want))), func() (bool, string) {
		got := f.collector.Files(f.T)
		return maps.EqualFunc(got, f.want, bytes.Equal), fmt.Sprintf("%q", slices.Sorted(maps.Keys(got)))
	})
}

// checkOnlyOneFails sends three files after spoil has changed the second, and requires that only the
// second fails. It does so twice: before and after the link knows the collector's protocol.
func (f *fixture) checkOnlyOneFails(outcome link.Outcome, code string, spoil func(*link.Offer)) {
	f.Helper()
	for round := range 2 {
		a := NewOffer(fmt.Sprint("a", round), 1)
		bad := NewOffer("bad", 1)
		c := NewOffer(fmt.Sprint("c", round), 1)
		spoil(&bad)
		results := f.send(a, bad, c)
		f.wantError(results[1].Err, outcome, code)
		if results[0].Receipt.ID != a.Key || results[2].Receipt.ID != c.Key {
			f.Fatalf("got %+v, want receipts for the first and third file", results)
		}
		f.expect(a)
		f.expect(c)
	}
	f.checkFiles()
}

// wantError is mustFail for a caller that does not need the error.
func (f *fixture) wantError(err error, outcome link.Outcome, code string) {
	f.Helper()
	_ = f.mustFail(err, outcome, code)
}
