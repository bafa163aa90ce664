package transfer

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/google/go-cmp/cmp"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// compareHeaders holds the options for comparing offerHeaders.
var compareHeaders = []cmp.Option{cmp.AllowUnexported(offerHeaders{}), cmp.Comparer(time.Time.Equal)}

func TestOfferHeadersOnTheWire(t *testing.T) {
	t.Parallel()
	digest := spool.Digest(sha256.Sum256(nil))
	m := offerHeaders{digestFollows: true, Offer: link.Offer{
		Arrival: spool.Arrival{
			Key: testID, Digest: &digest, MTime: time.Date(2026, 7, 1, 14, 0, 0, 5, time.FixedZone("CEST", 7200)), Hops: "n1, n2",
			PossibleDuplicate: true,
		},
		Cluster: "cluster1",
		Settled: []spool.Watermark{{Epoch: 0x00c0ffee00c0ffee, Seq: 0x28}, {Epoch: 1, Seq: math.MaxUint64}},
	}}
	h := http.Header{}
	m.each(h.Set)
	want := http.Header{
		"Idempotency-Key":          {`"` + testID + `"`},
		"Repr-Digest":              {"sha-256=:47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=:"},
		"Relay-Mtime":              {"2026-07-01T12:00:00.000000005Z"},
		"Relay-Cluster":            {"cluster1"},
		"Relay-Digest-Follows":     {"?1"},
		"Relay-Hops":               {"n1, n2"},
		"Relay-Settled":            {"00c0ffee00c0ffee=28, 0000000000000001=ffffffffffffffff"},
		"Relay-Possible-Duplicate": {"?1"},
	}
	if diff := cmp.Diff(want, h); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	got, err := parseOffer(h)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(m, got, compareHeaders...); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if got, err := parseOffer(http.Header{}); err != nil || !cmp.Equal(got, offerHeaders{}, compareHeaders...) {
		t.Errorf("no headers: %+v, %v", got, err)
	}
	h = http.Header{}
	offerHeaders{Offer: link.Offer{Arrival: spool.Arrival{MTime: time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC)}}}.each(h.Set)
	if len(h) > 0 {
		t.Errorf("a time outside the range of RFC 3339 was sent: %v", h)
	}
}

func TestValidOfferHeaders(t *testing.T) {
	t.Parallel()
	digest := formatDigest(sha256.Sum256([]byte("x")))
	for name, tc := range map[string]struct {
		h    http.Header
		want func(link.Offer) bool
	}{
		"bare key":          {http.Header{headerKey: {"8e03978e-40d5"}}, func(m link.Offer) bool { return m.Key == "8e03978e-40d5" }},
		"escaped key":       {http.Header{headerKey: {`"a\"\\ b"`}}, func(m link.Offer) bool { return m.Key == `a"\ b` }},
		"longest key":       {http.Header{headerKey: {formatKey(strings.Repeat(`\`, 128))}}, func(m link.Offer) bool { return len(m.Key) == 128 }},
		"spaces around":     {http.Header{headerCluster: {" c1\t"}}, func(m link.Offer) bool { return m.Cluster == "c1" }},
		"other digest":      {http.Header{headerDigest: {"sha-512=:AA==:"}}, func(m link.Offer) bool { return m.Digest == nil }},
		"among others":      {http.Header{headerDigest: {"md5=:AA==:," + digest}}, func(m link.Offer) bool { return m.Digest != nil }},
		"digest, two lines": {http.Header{headerDigest: {"md5=:AA==:", digest}}, func(m link.Offer) bool { return m.Digest != nil }},
		"hops, two lines":   {http.Header{headerHops: {"a", "b,c"}}, func(m link.Offer) bool { return m.Hops == "a, b, c" }},
		"time with zone":    {http.Header{headerMTime: {"2026-07-01T14:00:00+02:00"}}, func(m link.Offer) bool { return m.MTime.Hour() == 12 }},
		"no duplicate":      {http.Header{headerPossibleDuplicate: {"?0"}}, func(m link.Offer) bool { return !m.PossibleDuplicate }},
	} {
		if m, err := parseOffer(tc.h); err != nil || !tc.want(m.Offer) {
			t.Errorf("%s: %+v, %v", name, m, err)
		}
	}
}

func TestMalformedOfferHeaders(t *testing.T) {
	t.Parallel()
	digest := formatDigest(sha256.Sum256([]byte("x")))
	for name, bad := range map[string][]string{
		headerKey: {
			"", `""`, `"`, `"a`, `a"`, `"a"b"`, `"a\b"`, `"a\`, "a,b", "a b", "ü", "\"a\tb\"",
			strings.Repeat("k", 129), strings.Repeat("k", 1000), `"a";p=1`,
		},
		headerDigest: {
			"", "sha-256", "sha-256=", "sha-256=::", "sha-256=:x:", "sha-256=:AA==:", digest + "," + digest,
			strings.TrimSuffix(digest, ":"), "sha-256=" + strings.Repeat("A", 44),
			"sha-256=:LXEWQrcmsEQBYnyp++5QXNUhCVaqW1YfgTlVcUVEe6H=:", // the same bytes with different padding bits
		},
		headerMTime:             {"", "now", "2026-07-01", "2026-07-01T12:00:00", "2026-13-01T12:00:00Z", strings.Repeat("1", 99)},
		headerCluster:           {"", ".x", "a b", "ü", strings.Repeat("c", 101)},
		headerHops:              {"", "a,,b", "a,", "../x"},
		headerSettled:           {"", "1=1", "0000000000000001", "0000000000000001=", "0000000000000001=01", "000000000000000A=1", "0000000000000001=A", "000000000000000g=1", "0000000000000001=+1", "0000000000000001=1;"},
		headerPossibleDuplicate: {"", "1", "true", "?2"},
		headerDigestFollows:     {"", "1", "true", "?2"},
	} {
		for _, v := range bad {
			h := http.Header{headerKey: {"k"}}
			h[name] = []string{v}
			if m, err := parseOffer(h); !errors.Is(err, httpapi.ErrBadHeader) || !strings.Contains(err.Error(), name) {
				t.Errorf("%s: %q: %+v, %v", name, v, m, err)
			}
		}
	}
	for _, h := range []http.Header{
		{headerKey: {"a", "a"}},
		{headerKey: {`"a`, `b"`}}, // valid if the lines were joined
		{headerMTime: {"2026-07-01T12:00:00Z", "2026-07-01T12:00:00Z"}},
		{headerSettled: {"0000000000000001=1"}}, // without an idempotency key, the outbox is unknown
	} {
		if _, err := parseOffer(h); !errors.Is(err, httpapi.ErrBadHeader) {
			t.Errorf("%v: %v", h, err)
		}
	}
}

func TestUploadHeaders(t *testing.T) {
	t.Parallel()
	var d delivery
	err := d.readUpload(http.Header{headerOffset: {"0"}, headerLength: {"999999999999999999"}, headerComplete: {"?0"}}, -1)
	if err != nil || d.offset != 0 || d.Size != maxCount || d.complete {
		t.Errorf("%+v, %v", d, err)
	}
	if err := d.readUpload(http.Header{}, -1); err != nil || d.offset != -1 || d.Size != -1 || !d.complete {
		t.Errorf("%+v, %v", d, err)
	}
	for _, v := range []string{"", "-1", "+1", "0x1", "1.0", "1000000000000000000", "9223372036854775808", "1,2"} {
		for _, name := range []string{headerOffset, headerLength} {
			if err := d.readUpload(http.Header{name: {v}}, -1); !errors.Is(err, httpapi.ErrBadHeader) {
				t.Errorf("%s: %q: %v", name, v, err)
			}
		}
	}
}

// FuzzOfferHeaders checks that any headers that parse can be formatted and parsed again with the
// same result.
func FuzzOfferHeaders(f *testing.F) {
	f.Add(testID, "sha-256=:47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=:", "2026-07-01T12:00:00.5Z", "c1", "a, b", "0000000000000001=f", "?1", "?1")
	f.Add(`"a\"b"`, "md5=:A:", "2026-07-01T12:00:00-23:59", "", ",", "=", "?0", "?0")
	f.Fuzz(func(t *testing.T, key, digest, mtime, cluster, hops, settled, duplicate, follows string) {
		h := http.Header{}
		for name, v := range map[string]string{
			headerKey: key, headerDigest: digest, headerMTime: mtime, headerCluster: cluster,
			headerHops: hops, headerSettled: settled, headerPossibleDuplicate: duplicate,
			headerDigestFollows: follows,
		} {
			if v != "" {
				h.Set(name, v)
			}
		}
		m, err := parseOffer(h)
		if err != nil {
			if !errors.Is(err, httpapi.ErrBadHeader) {
				t.Fatal(err)
			}
			return
		}
		again := http.Header{}
		m.each(again.Set)
		got, err := parseOffer(again)
		if err != nil {
			t.Fatalf("%v: %v", again, err)
		}
		if m.MTime.IsZero() || m.MTime.Year() < 0 || m.MTime.Year() > 9999 {
			m.MTime = got.MTime
		}
		if diff := cmp.Diff(m, got, compareHeaders...); diff != "" {
			t.Errorf("(-first +second):\n%s", diff)
		}
	})
}

func FuzzUpload(f *testing.F) {
	f.Add("0", "10", "?1")
	f.Fuzz(func(t *testing.T, offset, length, complete string) {
		var d delivery
		err := d.readUpload(http.Header{headerOffset: {offset}, headerLength: {length}, headerComplete: {complete}}, -1)
		if err == nil && (d.offset < 0 || d.Size < 0 || d.offset > maxCount || d.Size > maxCount) {
			t.Errorf("%+v", d)
		}
	})
}

func TestReceiptOnTheWire(t *testing.T) {
	t.Parallel()
	r := spool.Receipt{ID: "k", Name: "a.json", PublishedAs: "a~1.json", SHA256: spool.Digest{0xe3}, Collector: "c1", Durability: DurabilityGroup}
	got, err := json.Marshal(r)
	want := `{"id":"k","name":"a.json","published_as":"a~1.json","size":0,"sha256":"e3` + strings.Repeat("0", 62) + `","collector":"c1","durability":"group"}`
	if err != nil || string(got) != want {
		t.Errorf("%s, %v", got, err)
	}
	settled, err := json.Marshal(spool.Receipt{ID: "k", Name: "a", Collector: "c1", Durability: DurabilityGroup, Settled: true})
	want = `{"id":"k","name":"a","size":0,"collector":"c1","durability":"group","settled":true}`
	if err != nil || string(settled) != want {
		t.Errorf("%s, %v", settled, err)
	}
	if back, err := parseReceipt(201, got); err != nil || back != r {
		t.Errorf("%+v, %v", back, err)
	}
	for _, bad := range []string{"", "success", "{}", `{"id":""}`, `{"id":"k"} x`, `{"id":7}`, `{"id":"k","sha256":"e3"}`} {
		if r, err := parseReceipt(201, []byte(bad)); err == nil {
			t.Errorf("%q: %+v", bad, r)
		}
	}
	for _, other := range []spool.Receipt{{ID: "x", SHA256: r.SHA256}, {ID: "k", Size: 1, SHA256: r.SHA256}, {ID: "k"}, {}} {
		if matchReceipt(other, link.Offer{Arrival: spool.Arrival{Key: "k", Digest: &r.SHA256}}) == nil {
			t.Errorf("%+v matches the offer, want a mismatch", other)
		}
	}
}

// Any authorized sender controls this header, and the node stores the result before the request is
// validated.
func TestSenderOfAcceptsOnlyValidIDs(t *testing.T) {
	for hops, want := range map[string]string{"": "", "n1": "n1", "n1, n2": "n2", "n1,": "", "n1, a b": "", strings.Repeat("x", 60<<10): ""} {
		if got := SenderOf(http.Header{headerHops: {hops}}); got != want {
			t.Errorf("%.20q: got %.20q, want %q", hops, got, want)
		}
	}
}

// A substring would keep the whole header in memory for as long as the id is stored.
func TestSenderOfDoesNotRetainTheHeader(t *testing.T) {
	hops := strings.Repeat("x", 60<<10) + ", n1"
	got := SenderOf(http.Header{headerHops: {hops}})
	if unsafe.StringData(got) == unsafe.StringData(hops[len(hops)-len(got):]) {
		t.Errorf("%q shares memory with the header", got)
	}
}
