package linktest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// largeFile is a size at which a link may wait for the collector before it sends the body.
const largeFile = 1 << 20

// Run checks that links keep the promises of [link.Link]. Each subtest runs in simulated time on its own
// network. It calls start for a new collector, and newOpener for links that dial from [simnet.Machine].
func Run(t *testing.T, newOpener func(*testing.T) link.Opener, start func(*testing.T) *Collector) {
	for name, test := range map[string]func(*fixture){
		"delivers files of any size":              testSizes,
		"keeps names":                             testNames,
		"returns results in order":                testOrder,
		"learns capabilities":                     testCapabilities,
		"is safe for concurrent use":              testConcurrency,
		"hashes a file while sending it":          testStreamed,
		"ignores Resume without a partial upload": testResume,
		"does not duplicate a resent file":        testDuplicate,
		"probes without storing a file":           testProbe,
		"settles without storing a file":          testSettle,
		"unreachable collector is refused":        testUnreachable,
		"lost response is unknown":                testLostResponse,
		"stops when the context ends":             testCancel,
		"does not publish a bad source":           testBadSource,
		"does not publish a wrong digest":         testWrongDigest,
		"wrong digest does not affect others":     testWrongDigestAmongOthers,
		"delivers many small files":               testManyFiles,
		"withholds unsupported names":             testUnsupportedName,
		"invalid offer does not affect others":    testInvalidOffer,
		"another collector refuses":               testWrongCollector,
		"ordered files end at the first failure":  testInOrder,
		"receipts say whether to retain":          testRetain,
		"queries without storing a file":          testAsk,
		"lost response to a query is no answer":   testAskWithoutResponse,
		"files wait for an unknown earlier file":  testAfter,
		"only a worker withdraws files":           testAct,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				c := start(t)
				open := newOpener(t)
				test(&fixture{T: t, open: open, collector: c, link: open(c.Endpoint), want: map[string][]byte{}})
			})
		})
	}
}

func testSizes(f *fixture) {
	for _, size := range []int{0, 1, 64 << 10, 64<<10 + 1, 5 << 20} {
		f.mustDeliver(NewOffer(fmt.Sprint("size-", size), size))
	}
	f.checkFiles()
}

func testNames(f *fixture) {
	names := []string{"100%", "a%20b", "a?b#c", "a;b&c=d+e", `quo"te'`, "(1)[2]"}
	if !f.collector.Legacy { // the Node.js collector stores these with escapes
		names = append(names, "a b", "grüße", strings.Repeat("注", 80))
	}
	for _, name := range names {
		f.link = f.open(f.collector.Endpoint) // the first file of a link is the harder case
		f.mustDeliver(NewOffer(name, 10))
		f.mustDeliver(NewOffer(name+"2", 10), NewOffer(name+"3", 10))
	}
	f.checkFiles()
}

func testOrder(f *fixture) {
	f.mustDeliver()
	for round, sizes := range [][]int{{3, 2, 1}, {1, largeFile, 0}, {1, 9 << 20, 2}} {
		var offers []link.Offer
		for i, size := range sizes {
			offers = append(offers, NewOffer(fmt.Sprintf("f%d-%d", round, i), size))
		}
		f.mustDeliver(offers...)
	}
	f.checkFiles()
}

func testCapabilities(f *fixture) {
	f.mustDeliver(NewOffer("first", 1))
	caps := f.link.Capabilities()
	if !caps.Known || caps.Legacy != f.collector.Legacy || caps.Batches == f.collector.Legacy {
		f.Fatalf("capabilities after the first file: %+v; the collector is legacy: %t", caps, f.collector.Legacy)
	}
	before := f.collector.Requests()
	f.mustDeliver(NewOffer("a", 1), NewOffer("b", 1), NewOffer("c", 1))
	if n := f.collector.Requests() - before; caps.Batches && n != 1 {
		f.Errorf("three small files took %d requests, want one batch", n)
	}
}

func testConcurrency(f *fixture) {
	var wg sync.WaitGroup
	for i := range 8 {
		offers := []link.Offer{NewOffer(fmt.Sprint("a", i), i), NewOffer(fmt.Sprint("b%", i), i<<14)}
		for _, o := range offers {
			f.expect(o)
		}
		wg.Go(func() {
			for _, r := range f.link.Send(f.Context(), offers) {
				if r.Err != nil {
					f.Errorf("Send: %v", r.Err)
				}
			}
			_ = f.link.Capabilities()
		})
	}
	wg.Wait()
	f.checkFiles()
}

func testStreamed(f *fixture) {
	o := NewOffer("streamed", largeFile)
	sum := *o.Digest
	o.Digest = nil
	o.LateDigest = func() (spool.Digest, error) { return sum, nil }
	f.mustDeliver(o)
	f.checkFiles()
}

func testResume(f *fixture) {
	for _, name := range []string{"first", "second"} {
		o := NewOffer(name, largeFile)
		o.Resume = true
		f.mustDeliver(o)
	}
	f.checkFiles()
}

func testDuplicate(f *fixture) {
	o := NewOffer("a", 10)
	f.mustDeliver(o)
	if r := f.mustDeliver(o)[0].Receipt; r.Duplicate == f.collector.Legacy {
		f.Errorf("second receipt: %+v; only a collector with a ledger recognizes a duplicate", r)
	}
	f.checkFiles()
}

func testProbe(f *fixture) {
	for _, when := range []string{"before", "after"} {
		if err := f.link.Probe(f.Context()); err != nil {
			f.Errorf("Probe %s the first file: %v", when, err)
		}
		f.mustDeliver(NewOffer(when, 1))
	}
	f.checkFiles()
}

func testSettle(f *fixture) {
	marks := []spool.Watermark{{Epoch: 7, Seq: 42}}
	if err := f.link.Settle(f.Context(), spool.SpoolID{1}, marks); err != nil || f.collector.Requests() > 0 {
		f.Errorf("Settle before the first file: %v after %d requests, want nil and none", err, f.collector.Requests())
	}
	f.mustDeliver(NewOffer("a", 1))
	if err := f.link.Settle(f.Context(), spool.SpoolID{1}, marks); err != nil {
		f.Errorf("Settle: %v", err)
	}
	if !f.collector.Legacy {
		if got := f.collector.inbox.marks.Load(); got == nil || !slices.Equal(*got, marks) {
			f.Errorf("the inbox got the watermarks %v, want %v", got, marks)
		}
	}
	f.checkFiles()
}

func testUnreachable(f *fixture) {
	f.collector.Stop()
	errs := []error{f.link.Probe(f.Context())}
	for _, r := range f.send(NewOffer("a", 1), NewOffer("b", largeFile)) {
		errs = append(errs, r.Err)
	}
	for _, err := range errs {
		e := f.mustFail(err, link.Refused, link.CodeUnreachable)
		if !e.Unavailable() || e.Address != f.collector.Endpoint.Address || strings.Contains(e.Detail, e.Address) {
			f.Errorf("got %#v, want an unavailable collector, with the address apart from the cause", e)
		}
		if _, ok := errors.AsType[syscall.Errno](err); !ok {
			f.Errorf("%v does not wrap the system's error", err)
		}
	}
}

// The collector has the file, so any outcome but Unknown would let the caller duplicate it.
func testLostResponse(f *fixture) {
	f.mustDeliver(NewOffer("first", 1))
	for round, sizes := range [][]int{{10}, {largeFile}, {10, 10, 10}} {
		var offers []link.Offer
		for i, size := range sizes {
			offers = append(offers, NewOffer(fmt.Sprintf("f%d-%d", round, i), size))
		}
		f.collector.SetFault(Disconnect)
		results := f.send(offers...)
		synctest.Wait() // the collector rejects a retry until it has finished with the request
		published := f.collector.Files(f.T)
		for i, r := range results {
			outcome := link.Refused
			if _, ok := published[offers[i].Name]; ok || i == 0 {
				outcome = link.Unknown
			}
			f.wantError(r.Err, outcome, link.CodeCut)
		}
		f.collector.SetFault(NoFault)
		f.mustDeliver(offers...)
	}
	f.checkFiles()
}

func testCancel(f *fixture) {
	f.collector.SetFault(Silence)
	ctx, cancel := context.WithCancel(f.Context())
	defer cancel()
	o := NewOffer("a", 10)
	done := make(chan []spool.Result, 1)
	go func() { done <- f.link.Send(ctx, []link.Offer{o}) }()
	f.expect(o)
	f.checkFiles()
	cancel()
	f.wantError((<-done)[0].Err, link.Unknown, link.CodeCanceled)
	f.wantError(f.link.Probe(ctx), link.Refused, link.CodeCanceled)
}

func testBadSource(f *fixture) {
	cause := errors.New("the file changed")
	changed := NewOffer("changed", largeFile)
	changed.Digest = nil
	changed.LateDigest = func() (spool.Digest, error) { return spool.Digest{}, cause }
	small := NewOffer("small", 10)
	large := NewOffer("large", largeFile)
	small.Size++
	large.Size++
	for _, o := range []link.Offer{changed, small, large} {
		e := f.mustFail(f.send(o)[0].Err, link.Transient, link.CodeSource)
		lacksCause := o.LateDigest != nil && !errors.Is(e, cause)
		if !e.Local() || lacksCause {
			f.Errorf("%s: got %v, want a local error that wraps its cause", o.Name, e)
		}
	}
	f.checkFiles()
}

func testWrongDigest(f *fixture) {
	if f.collector.Legacy {
		f.Skip("the Node.js collector checks no digests")
	}
	o := NewOffer("a", 10)
	o.Digest[0]++
	if e := f.mustFail(f.send(o)[0].Err, link.Transient, link.CodeDigestMismatch); !e.FileSpecific() {
		f.Errorf("%v is not file-specific", e)
	}
	f.checkFiles()
}

func testWrongDigestAmongOthers(f *fixture) {
	if f.collector.Legacy {
		f.Skip("the Node.js collector checks no digests")
	}
	f.checkOnlyOneFails(link.Transient, link.CodeDigestMismatch, func(o *link.Offer) { o.Digest[0]++ })
}

// testManyFiles sends files that the collector already has together with new ones.
func testManyFiles(f *fixture) {
	var offers []link.Offer
	for i := range 80 {
		offers = append(offers, NewOffer(fmt.Sprint("f", i), i*i/2))
	}
	f.mustDeliver(offers[40])
	for i, r := range f.mustDeliver(offers...) {
		if f.collector.Legacy {
			continue
		}
		o, got := offers[i], r.Receipt
		describesOffer := got.SHA256 == *o.Digest && got.PublishedAs == o.Name
		if !describesOffer || got.Collector != collectorID || got.Duplicate != (i == 40) {
			f.Errorf("%s: got the receipt %+v", o.Name, got)
		}
	}
	f.checkFiles()
}

func testUnsupportedName(f *fixture) {
	f.checkOnlyOneFails(link.Refused, link.CodeNoSubdirectories, func(o *link.Offer) { o.Name = "sub/" + o.Name })
	if f.collector.Legacy { // 90 bytes, but 270 with escapes
		f.wantError(f.send(NewOffer(strings.Repeat("注", 30), 1))[0].Err, link.Refused, link.CodeLegacyName)
	}
}

func testInvalidOffer(f *fixture) {
	f.checkOnlyOneFails(link.Permanent, link.CodeBadOffer, func(o *link.Offer) { o.Key = "" })
}

func testWrongCollector(f *fixture) {
	if f.collector.Endpoint.Collector == "" {
		f.Skip("the endpoint names no collector")
	}
	to := f.collector.Endpoint
	to.Collector += "-other"
	f.link = f.open(to)
	f.wantError(f.link.Probe(f.Context()), link.Refused, "wrong-collector")
	f.wantError(f.send(NewOffer("a", 1))[0].Err, link.Refused, "wrong-collector")
	f.checkFiles()
}
