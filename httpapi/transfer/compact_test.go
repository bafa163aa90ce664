package transfer

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// numberedOffers returns n offers of size bytes each, with ids and times as an outbox assigns them.
func numberedOffers(n, size int) []link.Offer {
	offers := make([]link.Offer, n)
	for i := range offers {
		o := offerOf(fmt.Sprintf("reading-%04d.json", i), fmt.Appendf(nil, "%0*d", size, i)[:size])
		o.Key = spool.ID{Epoch: 7, Seq: uint64(i + 1)}.String()
		o.Cluster, o.Hops, o.MTime = "cluster1", "n1", time.Unix(1_790_000_000+int64(i), 5).UTC()
		offers[i] = o
	}
	return offers
}

func compactBody(t testing.TB, offers []link.Offer) []byte {
	t.Helper()
	b := newCompactBatch(slices.Clone(offers))
	body, err := io.ReadAll(b.body())
	if err != nil || int64(len(body)) != b.size {
		t.Fatalf("the body has %d bytes instead of %d: %v", len(body), b.size, err)
	}
	return body
}

// readCompact returns the complete files of a batch, and the error that ended it.
func readCompact(body []byte) (files []record, err error) {
	r := newCompactReader(bytes.NewReader(body))
	for {
		var f record
		if f.offer, f.err, err = r.nextPart(); err != nil {
			return files, err
		}
		if f.content, err = io.ReadAll(r); err != nil {
			return files, err
		}
		files = append(files, f)
	}
}

func TestCompactBatchKeepsEveryField(t *testing.T) {
	t.Parallel()
	offers := slices.Concat(numberedOffers(70, 10), numberedOffers(2, maxGroupedBytes+1), numberedOffers(1, 0), numberedOffers(2, maxGroupedBytes))
	offers[0].Settled = []spool.Watermark{{Epoch: 1, Seq: spool.Closed}, {Epoch: 7, Seq: 3}}
	offers[1].Cluster, offers[1].Hops, offers[1].MTime = "", "", time.Time{}
	offers[2].Hops, offers[2].PossibleDuplicate, offers[2].Key = "a, b", true, `a "quoted" key`
	offers[3].MTime, offers[4].MTime = time.Date(1906, 1, 1, 0, 0, 0, 1, time.UTC), time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, i := range []int{7, 8, 10} {
		offers[i].Position = spool.Position{Run: 3, Seq: uint64(i)}
	}
	offers[5].Name, offers[6].Name = strings.Repeat("dir/", 100)+"100% é?", strings.Repeat("dir/", 100)+"b"
	files, err := readCompact(compactBody(t, offers))
	if !errors.Is(err, io.EOF) || len(files) != len(offers) {
		t.Fatalf("read %d of %d files: %v", len(files), len(offers), err)
	}
	for i, f := range files {
		diff := cmp.Diff(offers[i], f.offer, cmpopts.IgnoreFields(link.Offer{}, "Body"))
		if diff != "" || f.err != nil || sha256.Sum256(f.content) != *offers[i].Digest {
			t.Errorf("file %d: error %v, content %.20q, offer (-want +got):\n%s", i, f.err, f.content, diff)
		}
	}
}

// The bytes are assembled from the description in doc.go.
func TestCompactFormatIsStable(t *testing.T) {
	t.Parallel()
	a, b := offerOf("f1", []byte("A")), offerOf("f2", []byte("B"))
	a.Key, a.Cluster, a.MTime, b.Key, b.Cluster, b.PossibleDuplicate = "k1", "c", time.Unix(3, 4), "k2", "c", true
	sum := sha256.Sum256([]byte("\x02k1\x01" + string(a.Digest[:]) + "\x02k2\x01" + string(b.Digest[:])))
	want := "\x02" + string(sum[:]) + "\x09\x00\x02k1\x00\x02f1\x01\x01c\x06\x04A" + "\x10\x01\x012\x01\x012\x01B" + "\x00"
	if got := compactBody(t, []link.Offer{a, b}); string(got) != want {
		t.Errorf("request:\n got %q\nwant %q", got, want)
	}
	want = `{"files":2,"sha256":"` + hex.EncodeToString(sum[:]) + `","collector":"c1","durability":"group"}` + "\n"
	if got := encodeCompactResults("c1", publishedResults([]link.Offer{a, b})); string(got) != want {
		t.Errorf("response:\n got %q\nwant %q", got, want)
	}
}

func publishedResults(offers []link.Offer) (results []spool.Result) {
	for _, o := range offers {
		results = append(results, spool.Result{Receipt: spool.Receipt{ID: o.Key, Name: o.Name, PublishedAs: o.Name, Size: o.Size, SHA256: *o.Digest}})
	}
	return results
}

func TestCorruptedGroupIsNotPublished(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in, offers := newFakeInbox(t), numberedOffers(2*maxGroupFiles, 20)
		body := bytes.Replace(compactBody(t, offers), fmt.Appendf(nil, "%020d", 5), fmt.Appendf(nil, "%020d", 6), 1)
		_, _, response := serveCollector(t, in, nil).do("POST", "/", bytes.NewReader(body), "Content-Type", compactType)
		results, err := decodeCompactResults(bytes.NewReader(response), offers)
		if err != nil || len(results) != len(offers) {
			t.Fatalf("got %d results, %v", len(results), err)
		}
		for i, o := range offers {
			_, published := in.file(o.Name)
			if intact := i >= maxGroupFiles; published != intact || (results[i].Err == nil) != intact {
				t.Errorf("%s: published is %v, and the error is %v", o.Name, published, results[i].Err)
			}
		}
	})
}

func TestTruncatedCompactBatchYieldsOnlyCompleteGroups(t *testing.T) {
	t.Parallel()
	body := compactBody(t, append(numberedOffers(maxGroupFiles+2, 3), numberedOffers(1, maxGroupedBytes+1)...))
	var counts []int
	for end := range body {
		files, err := readCompact(body[:end])
		if !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Fatalf("after %d bytes: got %v, want io.ErrUnexpectedEOF", end, err)
		}
		counts = append(counts, len(files))
	}
	if got, want := slices.Compact(counts), []int{0, maxGroupFiles, maxGroupFiles + 2, maxGroupFiles + 3}; !slices.Equal(got, want) {
		t.Errorf("the prefixes yield %v files, want %v", got, want)
	}
}

func TestInvalidFieldRejectsOnlyItsFile(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func(*link.Offer){
		"no id":    func(o *link.Offer) { o.Key = "" },
		"scope":    func(o *link.Offer) { o.Key = spool.ScopedKey("other-token", "k") },
		"cluster":  func(o *link.Offer) { o.Cluster = "a b" },
		"hops":     func(o *link.Offer) { o.Hops = "a\nb" },
		"long key": func(o *link.Offer) { o.Key = strings.Repeat("k", maxKeyBytes+1) },
	} {
		offers := numberedOffers(3, 5)
		spoil(&offers[1])
		files, _ := readCompact(compactBody(t, offers))
		if len(files) != 3 || files[0].err != nil || files[1].err == nil || files[2].err != nil {
			t.Errorf("%s: got %+v", name, files)
		}
	}
}

func TestCompactLimits(t *testing.T) {
	t.Parallel()
	digest := strings.Repeat("d", sha256.Size)
	for name, body := range map[string]string{
		"too many files in a group": "\x21" + digest,
		"large file in a group":     "\x02" + digest + "\x00\x00\x01k\x00\x01n\x81\x10",
		"file above 8 MiB":          "\x01" + digest + "\x00\x00\x01k\x00\x01n\x81\x80\x80\x04",
		"long string":               "\x01" + digest + "\x00\x00\x81\x80\x01",
		"endless number":            "\x01" + digest + "\x00\x00" + strings.Repeat("\xff", 11),
		"prefix of nothing":         "\x01" + digest + "\x00\x01",
		"unknown flag":              "\x01" + digest + "\x80",
	} {
		if files, err := readCompact([]byte(body)); len(files) > 0 || !errors.Is(err, errCompact) {
			t.Errorf("%s: got %d files and %v", name, len(files), err)
		}
	}
}

func TestCompactReceiptMustCoverEveryFile(t *testing.T) {
	t.Parallel()
	offers := numberedOffers(3, 5)
	for name, spoil := range map[string]func(r []spool.Result) []spool.Result{
		"id":         func(r []spool.Result) []spool.Result { r[1].Receipt.ID += "0"; return r },
		"size":       func(r []spool.Result) []spool.Result { r[1].Receipt.Size++; return r },
		"digest":     func(r []spool.Result) []spool.Result { r[1].Receipt.SHA256[0]++; return r },
		"omission":   func(r []spool.Result) []spool.Result { return r[1:] },
		"extra file": func(r []spool.Result) []spool.Result { return append(r, r[0]) },
	} {
		response := encodeCompactResults("c1", spoil(publishedResults(offers)))
		if results, err := decodeCompactResults(bytes.NewReader(response), offers); err == nil || len(results) > 0 {
			t.Errorf("wrong %s: got %d results and the error %v", name, len(results), err)
		}
	}
}

func TestRejectedCompactBatchIsSentAsMultipart(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		collector, rejected := newTestCollector(in), atomic.Int32{}
		to := serveFunc(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Content-Type") == compactType {
				rejected.Add(1)
				http.Error(w, "the proxy forbids this type", http.StatusForbidden)
				return
			}
			collector.ServeHTTP(w, r)
		})
		c := newTestClient(t)
		for offers := range slices.Chunk(numberedOffers(6, 5), 2) {
			if results, err := c.PutBatch(t.Context(), to, offers); err != nil || results[0].Err != nil || results[1].Err != nil {
				t.Fatalf("got %+v, %v", results, err)
			}
		}
		if rejected.Load() != 1 {
			t.Errorf("%d compact batches were tried, want 1", rejected.Load())
		}
	})
}

func FuzzCompactReader(f *testing.F) {
	offers := numberedOffers(3, 4)
	offers[0].Settled = []spool.Watermark{{Epoch: 7, Seq: 1}}
	f.Add(compactBody(f, offers))
	f.Add(compactBody(f, offers[:1]))
	f.Fuzz(func(t *testing.T, body []byte) {
		files, _ := readCompact(body)
		for _, file := range files {
			o := file.offer
			if file.err == nil && (!isValidKey(o.Key) || o.Digest == nil || o.Size != int64(len(file.content))) {
				t.Errorf("accepted %+v with %d bytes", o, len(file.content))
			}
		}
	})
}

func FuzzCompactResults(f *testing.F) {
	offers := numberedOffers(3, 4)
	results := publishedResults(offers)
	f.Add(encodeCompactResults("c1", results))
	results[1].Err, results[2].Receipt.Duplicate = spool.ErrFull, true
	f.Add(encodeCompactResults("c1", results))
	f.Fuzz(func(t *testing.T, response []byte) {
		if got, err := decodeCompactResults(bytes.NewReader(response), offers); len(got) > len(offers) || err != nil && len(got) > 0 {
			t.Errorf("got %d results and the error %v", len(got), err)
		}
	})
}

// hashingInbox hashes files like a real inbox, but stores nothing.
type hashingInbox struct{ Inbox }

type hashedStaging struct {
	spool.Staging
	receipt spool.Receipt
}

func (hashingInbox) Begin(a spool.Arrival) (spool.Staging, error) {
	return &hashedStaging{receipt: spool.Receipt{ID: a.Key, Name: a.Name, PublishedAs: a.Name}}, nil
}

func (hashingInbox) PublishAll(files []spool.Staging) []spool.Result {
	results := make([]spool.Result, len(files))
	for i, f := range files {
		results[i].Receipt = f.(*hashedStaging).receipt
	}
	return results
}

// Write expects the whole file at once.
func (s *hashedStaging) Write(p []byte) (int, error) {
	s.receipt.Size, s.receipt.SHA256 = int64(len(p)), sha256.Sum256(p)
	return len(p), nil
}

func (s *hashedStaging) Drop() error { return nil }

// BenchmarkBatch measures both ends of the protocol over loopback, without a disk.
func BenchmarkBatch(b *testing.B) {
	to := link.Endpoint{Address: serveCollector(b, hashingInbox{}, nil).addr}
	for _, size := range []int{268, 1 << 10, 2 << 10, 16 << 10} {
		for _, format := range []string{"multipart", "compact"} {
			b.Run(fmt.Sprintf("%dB/%s", size, format), func(b *testing.B) {
				c, offers := NewClient(ClientConfig{}), numberedOffers(512, size)
				defer c.Close()
				c.peers.get(to.Address).compact.Store(true)
				c.peers.get(to.Address).compactRejected.Store(format == "multipart")
				for b.Loop() {
					if results, err := c.PutBatch(b.Context(), to, offers); err != nil || results[0].Err != nil {
						b.Fatal(err, results[0].Err)
					}
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(offers)), "ns/file")
			})
		}
	}
}

// A collector publishes an empty file as soon as it has the file's record. Reporting that file as
// unsent would let another collector publish it too.
func TestEveryCompleteFileOfACutCompactBatchCountsAsStarted(t *testing.T) {
	t.Parallel()
	large := numberedOffers(1, maxGroupedBytes+1)
	offers := slices.Concat(numberedOffers(1, 0), large, numberedOffers(2, 10), numberedOffers(1, 0), large)
	b, body := newCompactBatch(slices.Clone(offers)), compactBody(t, offers)
	for read := range len(body) + 1 {
		if complete, _ := readCompact(body[:read]); b.filesStarted(int64(read)) < len(complete) {
			t.Errorf("after %d bytes, %d files are complete but only %d count as started", read, len(complete), b.filesStarted(int64(read)))
		}
	}
}
