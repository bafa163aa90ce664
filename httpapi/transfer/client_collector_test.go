package transfer

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/listen"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
)

// The tests in this file run a Client against a Collector.

func TestClientDeliversToCollector(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		to := link.Endpoint{Address: serveCollector(t, in, nil).addr}
		s := newTestClient(t)
		for i, size := range []int{0, 1, expectAbove, expectAbove + 1, 5 << 20} {
			content := bytesOf(size)
			o := offerOf(fmt.Sprintf("file %%%d ü.json", i), content)
			o.Key, o.Cluster, o.MTime = fmt.Sprintf("%s%x", testID, i), "cluster1", time.Now()
			for _, duplicate := range []bool{false, true} {
				r, err := s.Put(t.Context(), to, o)
				if err != nil || r.Duplicate != duplicate {
					t.Fatalf("%d bytes: got %+v, %v, want a receipt, duplicate %v", size, r, err, duplicate)
				}
			}
			if got, ok := in.file(o.Name); !ok || got != string(content) {
				t.Errorf("%d bytes: arrived as %d bytes (%v)", size, len(got), ok)
			}
		}
	})
}

func TestClientDeliversBatchesToCollector(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		to := link.Endpoint{Address: serveCollector(t, in, nil).addr}
		s := newTestClient(t)
		all := offers(300, 1<<10)
		for _, duplicate := range []bool{false, true} {
			results, err := s.PutBatch(t.Context(), to, all)
			if err != nil {
				t.Fatal(err)
			}
			for i, r := range results {
				if r.Err != nil || r.Receipt.Duplicate != duplicate {
					t.Fatalf("file %d: %+v, want a receipt, duplicate %v", i, r, duplicate)
				}
			}
		}
	})
}

func TestClientResumesAtCollector(t *testing.T) {
	tier.Quick(t, "Any link")
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		to := link.Endpoint{Address: serveCollector(t, in, nil).addr}
		content := bytesOf(2 << 20)
		o := offerOf("big", content)
		o.Body = failingReader{good: 1 << 20}
		_, err := newTestClient(t).Put(t.Context(), to, o)
		wantLinkError(t, err, link.Transient, link.CodeSource)

		kept := waitForKept(t, in, o.Key)
		reads := &countingReader{r: bytes.NewReader(content)}
		o.Body, o.Resume = reads, true
		o.Digest = offerOf("big", zeroTo(content, kept)).Digest
		if _, err := newTestClient(t).Put(t.Context(), to, o); err != nil {
			t.Fatal(err)
		}
		if got, _ := in.file("big"); got != string(zeroTo(content, kept)) {
			t.Error("the file arrived with different content")
		}
		if n := reads.n.Load(); n != int64(len(content)-kept) {
			t.Errorf("%d bytes were sent again, of which %d were missing", n, len(content)-kept)
		}
		if r, err := newTestClient(t).Put(t.Context(), to, o); err != nil || !r.Duplicate {
			t.Errorf("resuming a published file: %+v, %v", r, err)
		}
		// Without a partial upload, a resumed offer is an ordinary PUT.
		o2 := offerOf("new", content)
		o2.Key, o2.Resume = testID+"2", true
		if _, err := newTestClient(t).Put(t.Context(), to, o2); err != nil {
			t.Fatal(err)
		}
	})
}

// zeroTo returns a copy of content whose first n bytes are zero, as failingReader sent them.
func zeroTo(content []byte, n int) []byte {
	c := bytes.Clone(content)
	clear(c[:n])
	return c
}

// waitForKept waits until the collector has kept an interrupted upload, and returns its size.
func waitForKept(t *testing.T, in *fakeInbox, key string) int {
	t.Helper()
	var kept []byte
	nodetest.Eventually(t, "the collector to keep the interrupted upload", func() (ok bool, state string) {
		in.mu.Lock()
		defer in.mu.Unlock()
		kept, ok = in.kept[key]
		return ok, fmt.Sprintf("%d other uploads are kept", len(in.kept))
	})
	return len(kept)
}

func TestCollectorRejectionsReachTheClient(t *testing.T) {
	t.Parallel()
	cases := map[string]struct {
		begin   error
		change  func(o *link.Offer)
		outcome link.Outcome
		code    string
	}{
		"full":          {spool.ErrFull, nil, link.Refused, "full"},
		"unavailable":   {httpapi.ErrUnavailable, nil, link.Refused, "unavailable"},
		"under way":     {spool.ErrInFlight, nil, link.Unknown, "under-way"},
		"conflict":      {spool.ErrDigestConflict, nil, link.Permanent, "digest-conflict"},
		"name taken":    {spool.ErrNameTaken, nil, link.Permanent, "name-taken"},
		"unwritable":    {spool.ErrUnwritable, nil, link.Permanent, link.CodeUnwritable},
		"io":            {spool.ErrIO, nil, link.Transient, "io"},
		"settled":       {&spool.SettledError{ID: testID}, nil, link.Settled, link.CodeSettled},
		"wrong cluster": {nil, func(o *link.Offer) { o.Cluster = "another" }, link.Refused, "wrong-cluster"},
		"wrong digest":  {nil, func(o *link.Offer) { o.Digest[0]++ }, link.Transient, "digest-mismatch"},
		"hops":          {nil, func(o *link.Offer) { o.Hops = strings.Repeat("n,", maxHops) + "n" }, link.Permanent, "too-many-hops"},
	}
	for name, c := range cases {
		simnet.Run(t, name, func(t *testing.T) {
			in := newFakeInbox(t)
			if c.begin != nil {
				in.begin = func(spool.Arrival) error { return c.begin }
			}
			to := link.Endpoint{Address: serveCollector(t, in, nil).addr}
			for _, size := range []int{10, 1 << 20} {
				o := offerOf("a", bytesOf(size))
				if c.change != nil {
					c.change(&o)
				}
				_, err := newTestClient(t).Put(t.Context(), to, o)
				wantLinkError(t, err, c.outcome, c.code)
			}
		})
	}
}

// A collector at its connection limit responds and disconnects before it reads the request. The
// outcome must never be Unknown.
func TestConnectionLimitIsRefused(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		ln, err := listen.TCP(t.Context(), simnet.Machine(t), "127.0.0.1:0", listen.Limits{ConnsPerPeer: 1})
		if err != nil {
			t.Fatal(err)
		}
		srv := listen.NewServer(http.NotFoundHandler(), listen.Limits{}, nil)
		done := make(chan struct{})
		go func() {
			defer close(done)
			_ = srv.Serve(ln)
		}()
		t.Cleanup(func() {
			_ = srv.Close()
			<-done
		})
		simnet.Dial(t, ln.Addr().String()) // occupies the only allowed connection
		s := newTestClient(t)
		for range 20 {
			_, err := s.Put(t.Context(), link.Endpoint{Address: ln.Addr().String()}, offerOf("a", []byte("x")))
			if e := asLinkError(t, err); e.Outcome != link.Refused {
				t.Fatalf("got %v (%v), want refused", e, e.Outcome)
			}
		}
	})
}

func TestFieldsOfJobsReachTheInboxInABatch(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		ordersVersions := func(c *Collector) {
			c.cfg.OpenBase = func(spool.Arrival) (spool.Base, error) { return nil, spool.ErrUnavailable }
		}
		to := link.Endpoint{Address: serveCollector(t, in, ordersVersions).addr}
		client := newTestClient(t)
		all := offers(7, 10)
		all[1].Retry = 0xabc
		all[3].Resent = 0xdef
		all[5].Deleted = spool.PathSums("").With("film.avi")
		if _, err := client.Put(t.Context(), to, all[0]); err != nil { // the response announces compact batches
			t.Fatal(err)
		}
		for i := 1; i < len(all); i += 2 {
			if _, err := client.PutBatch(t.Context(), to, all[i:i+2]); err != nil || len(in.arrivals) != i+2 {
				t.Fatal(len(in.arrivals), err)
			}
		}
		for i, a := range in.arrivals {
			if a.Retry != all[i].Retry || a.Resent != all[i].Resent || a.Deleted != all[i].Deleted {
				t.Errorf("%s arrived as %+v", all[i].Name, a)
			}
		}
	})
}

func TestRunReachesTheInboxOnlyFromAWorkerOfItsPool(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		to := link.Endpoint{Address: serveCollector(t, in, func(c *Collector) {
			c.cfg.MayCollect = func(_ *http.Request, pool string) bool { return pool == "own" }
		}).addr}
		client := newTestClient(t)
		all := offers(4, 10)
		origin := spool.NewOrigin(spool.Arrival{Name: "é", Position: spool.Position{Run: 1, Seq: 1}}, "", spool.ID{})
		wanted := map[string]spool.Run{}
		for i, pool := range []string{"own", "other", "own", "other"} {
			run := spool.Run{Origin: origin, Pool: pool, ID: "0123456789abcdef", Results: 2, Name: spool.SumOfName(all[i].Name)}
			all[i].Run = &run
			if pool == "own" {
				wanted[all[i].Name] = run
			}
		}
		for _, o := range all[:2] { // the responses announce compact batches
			if _, err := client.Put(t.Context(), to, o); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := client.PutBatch(t.Context(), to, all[2:]); err != nil || len(in.arrivals) != len(all) {
			t.Fatal(in.arrivals, err)
		}
		for _, a := range in.arrivals {
			if run, isWanted := wanted[a.Name]; isWanted != (a.Run != nil) || (isWanted && *a.Run != run) {
				t.Errorf("%s has the run %v", a.Name, a.Run)
			}
		}
	})
}

func TestFileIDReachesTheInboxWithEveryKindOfUpload(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		to := link.Endpoint{Address: serveCollector(t, in, nil).addr}
		client := newTestClient(t)
		all := append(offers(3, 10), offerOf("resumed", bytesOf(2<<20)))
		for i := range all {
			all[i].IDSeed = spool.IDSeed(spool.NewFileID([]byte(all[i].Name)))
		}
		all[3].Key, all[3].Resume = "resumed", true
		in.kept["resumed"] = bytesOf(2 << 20)[:1<<20]
		for _, o := range []link.Offer{all[0], all[3]} { // the responses announce compact batches
			if _, err := client.Put(t.Context(), to, o); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := client.PutBatch(t.Context(), to, all[1:3]); err != nil || len(in.arrivals) != len(all) {
			t.Fatal(in.arrivals, err)
		}
		for _, a := range in.arrivals {
			if a.IDSeed != spool.IDSeed(spool.NewFileID([]byte(a.Name))) {
				t.Errorf("%s has the id %q", a.Name, a.IDSeed)
			}
		}
	})
}
