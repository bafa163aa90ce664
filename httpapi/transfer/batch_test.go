package transfer

import (
	"bytes"
	"errors"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"net/textproto"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestBatchSizeIsKnown(t *testing.T) {
	t.Parallel()
	for _, n := range []int{0, 1, 3} {
		b := batchOf(parts(n)...)
		for range 2 { // body returns a new reader each time
			body, err := io.ReadAll(b.body())
			if err != nil || int64(len(body)) != b.size {
				t.Errorf("%d parts: %d bytes, but size is %d: %v", n, len(body), b.size, err)
			}
		}
	}
}

// newBatch must produce the same bytes as mime/multipart.
func TestBatchFrame(t *testing.T) {
	t.Parallel()
	ps := parts(3)
	p := &ps[1]
	p.Key, p.Digest, p.MTime, p.Hops = `k"1\`, &spool.Digest{7}, time.Unix(1, 2), "a, b"
	p.Cluster, p.Settled, p.PossibleDuplicate = "c", []spool.Watermark{{Epoch: 1, Seq: 2}, {Epoch: 3, Seq: 4}}, true
	b := batchOf(ps...)
	got, err := io.ReadAll(b.body())
	if err != nil {
		t.Fatal(err)
	}
	var want bytes.Buffer
	w := multipart.NewWriter(&want)
	_ = w.SetBoundary(b.boundary)
	for _, p := range ps {
		h := http.Header{"Content-Location": {escapeName(p.Name)}, "Content-Length": {formatCount(p.Size)}}
		offerHeaders{Offer: p}.each(h.Set)
		part, _ := w.CreatePart(textproto.MIMEHeader(h))
		_, _ = io.Copy(part, io.NewSectionReader(p.Body, 0, p.Size))
	}
	_ = w.Close()
	if diff := cmp.Diff(want.String(), string(got)); diff != "" {
		t.Error(diff)
	}
}

// A file that lies beyond the bytes read so far cannot have arrived.
func TestBatchCountsStartedFiles(t *testing.T) {
	t.Parallel()
	b := batchOf(parts(3)...)
	all, _ := io.ReadAll(b.body())
	for i, want := range []string{"", "content 0", "content 1", "content 2"} {
		at := int64(bytes.Index(all, []byte(want)))
		if got := b.filesStarted(at); got != max(0, i-1) {
			t.Errorf("%d bytes read: %d files started", at, got)
		}
		if got := b.filesStarted(at + 1); i > 0 && got != i {
			t.Errorf("one byte later: %d files started, want %d", got, i)
		}
	}
}

// readBatch reads a whole batch and returns the bodies.
func readBatch(t *testing.T, r io.Reader, boundary string) []string {
	t.Helper()
	br := newBatchReader(r, boundary)
	var bodies []string
	for {
		_, err := br.next()
		if errors.Is(err, io.EOF) {
			return bodies
		}
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(br)
		if err != nil {
			t.Fatal(err)
		}
		bodies = append(bodies, string(body))
	}
}

func TestBatchReaderInSmallPieces(t *testing.T) {
	t.Parallel()
	const plenty = 64 << 10
	b := batchOf(part("k", "a", "\r\n--\r\r\n"), part("k", "b", ""), part("k", "c", strings.Repeat("\r\n-", plenty)))
	got := readBatch(t, iotest.OneByteReader(b.body()), b.boundary)
	want := []string{"\r\n--\r\r\n", "", strings.Repeat("\r\n-", plenty)}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestTextThatLooksLikeABoundary(t *testing.T) {
	t.Parallel()
	wire := rawBatch("\r\none\r\n--bx\r\n--b \r\n-b--\r\n", "\r\n\r\n--b\r", "\r\n--b--")
	want := []string{"one\r\n--bx\r\n--b \r\n-b--\r\n", "\r\n--b\r", "--b--"}
	if diff := cmp.Diff(want, readBatch(t, strings.NewReader(wire), "b")); diff != "" {
		t.Error(diff)
	}
}

// A part without an empty line must not use the empty line of the next part, even if the boundary
// looks like a header.
func TestPartWithoutEndOfHeader(t *testing.T) {
	t.Parallel()
	br := newBatchReader(strings.NewReader("--b:c\r\nA: 1\r\n--b:c\r\nA: 2\r\n\r\nbody\r\n--b:c--"), "b:c")
	if h, err := br.next(); err == nil {
		t.Errorf("part with headers %v", h)
	}
	h, err := br.next()
	if err != nil || h.Get("A") != "2" {
		t.Fatalf("%v, %v", h, err)
	}
	if body, err := io.ReadAll(br); err != nil || string(body) != "body" {
		t.Errorf("%q, %v", body, err)
	}
}

func TestBatchReaderSkipsUnreadParts(t *testing.T) {
	t.Parallel()
	b := batchOf(parts(3)...)
	br := newBatchReader(b.body(), b.boundary)
	for i := range 3 {
		h, err := br.next()
		if err != nil || h.Get("Content-Location") != "/f"+string(rune('0'+i)) {
			t.Fatalf("part %d: %v %v", i, h, err)
		}
	}
	for range 2 {
		if _, err := br.next(); !errors.Is(err, io.EOF) {
			t.Errorf("after the last: %v", err)
		}
	}
}

func TestBatchBoundary(t *testing.T) {
	t.Parallel()
	for ct, want := range map[string]string{
		"multipart/mixed; boundary=b":     "b",
		`Multipart/Mixed; boundary="a b"`: "a b",
		"multipart/form-data; boundary=b": "",
		"multipart/mixed":                 "",
		"":                                "",
		"multipart/mixed; boundary=" + strings.Repeat("b", 71): "",
	} {
		if got, err := batchBoundary(ct); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v", ct, got, err)
		}
	}
}

func TestBatchResultsRoundTrip(t *testing.T) {
	t.Parallel()
	results := []spool.Result{
		{Receipt: spool.Receipt{ID: "k", Name: "<a>", PublishedAs: "a~1", SHA256: spool.Digest{1}, Collector: "c", Durability: "group"}},
		{Receipt: spool.Receipt{ID: "k2", Name: "b", Duplicate: true, Settled: true}},
		{Err: httpapi.ProblemOf(spool.ErrFull)},
	}
	wire := encodeResults(results)
	got, err := decodeResults(bytes.NewReader(wire), 3)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(results, got); diff != "" {
		t.Error(diff)
	}
	for name, tc := range map[string]struct {
		body string
		n    int
		want int
	}{
		"fewer lines":   {string(wire), 5, 3},
		"more lines":    {string(wire), 2, 2},
		"cut":           {string(wire[:len(wire)-1]), 3, 2},
		"proxy page":    {"<html>\n", 1, 0},
		"other status":  {`{"status":204,"id":"k"}` + "\n", 1, 0},
		"no id":         {`{"status":201}` + "\n", 1, 0},
		"line of 1 MiB": {strings.Repeat(" ", 1<<20) + "\n", 1, 0},
	} {
		got, err := decodeResults(strings.NewReader(tc.body), tc.n)
		if len(got) != tc.want || (err == nil) != (name == "fewer lines") {
			t.Errorf("%s: %d results, %v", name, len(got), err)
		}
	}
}

// FuzzBatchRead checks that the reader terminates on arbitrary input and returns no more bytes than
// it read.
func FuzzBatchRead(f *testing.F) {
	for _, s := range []string{
		rawBatch("Content-Location: /a\r\n\r\nx", "\r\n"), "--b--", "--b", "--b\r\n\r\n\r\n--b--", "--b\r\nx\r\n--b--\r\n",
		"--b\r\n\r\n\r\n--bx\r\n--b\r\n\r\n", "", "--b\r\n--b\r\n--b--", "--b\r\na: b\r\n c\r\n\r\n\r\n--b--",
	} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		br := newBatchReader(bytes.NewReader(data), "b")
		seen := 0
		for {
			_, err := br.next()
			if err != nil && !errors.Is(err, errPart) {
				return
			}
			body, _ := io.ReadAll(br)
			if seen += len(body); seen > len(data) {
				t.Fatalf("%d bytes out of %d", seen, len(data))
			}
		}
	})
}

// FuzzBatchRoundTrip encodes two files and decodes them with both batchReader and mime/multipart.
func FuzzBatchRoundTrip(f *testing.F) {
	f.Add("a", "x", "b", "\r\n--")
	f.Add("ü ?%/", "", "\r\n", strings.Repeat("\r\n--", 20_000))
	f.Fuzz(func(t *testing.T, name1, body1, name2, body2 string) {
		ps := []link.Offer{part("k1", name1, body1), part("k2", name2, body2)}
		b := batchOf(ps...)
		wire, err := io.ReadAll(b.body())
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff([]string{body1, body2}, readBatch(t, bytes.NewReader(wire), b.boundary)); diff != "" {
			t.Error(diff)
		}
		_, params, err := mime.ParseMediaType(b.contentType())
		if err != nil {
			t.Fatal(err)
		}
		mr := multipart.NewReader(bytes.NewReader(wire), params["boundary"])
		for i, want := range []string{body1, body2} {
			p, err := mr.NextRawPart()
			if err != nil {
				t.Fatal(err)
			}
			got, err := io.ReadAll(p)
			if err != nil || string(got) != want {
				t.Errorf("part %d: %q, %v", i, got, err)
			}
			if m, err := parseOffer(http.Header(p.Header)); err != nil || m.Key != ps[i].Key {
				t.Errorf("part %d: %+v, %v", i, m, err)
			}
		}
	})
}

func FuzzBatchResults(f *testing.F) {
	f.Add(string(encodeResults([]spool.Result{{Receipt: spool.Receipt{ID: "k"}}, {Err: spool.ErrFull}})))
	f.Add("{}\n")
	f.Fuzz(func(t *testing.T, body string) {
		results, err := decodeResults(strings.NewReader(body), 3)
		if len(results) > 3 {
			t.Fatalf("%d results", len(results))
		}
		if err != nil {
			return
		}
		again, err := decodeResults(bytes.NewReader(encodeResults(results)), 3)
		if err != nil || len(again) != len(results) {
			t.Errorf("%d results again, %v", len(again), err)
		}
	})
}
