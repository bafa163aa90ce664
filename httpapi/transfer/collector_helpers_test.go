package transfer

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/listen"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// maxReserved limits the bytes that a fakeInbox allocates for a file before they arrive.
const maxReserved = 16 << 20

// fakeInbox is an in-memory inbox. It keeps partial files of any size, and fails the test if a
// staged file is never published, kept or dropped.
type fakeInbox struct {
	t testing.TB

	begin   func(spool.Arrival) error   // nil accepts everything
	write   func([]byte) error          // nil accepts everything
	publish func(a spool.Arrival) error // nil publishes every file
	limit   int64                       // maximum file size in bytes; 0 for no limit
	// published, if not nil, is called at the end of PublishAll.
	published func()
	// states, if not nil, makes the inbox acknowledge processed files and answers its queries.
	states   func(keys []string) ([]spool.Processing, error)
	knowsErr error // the error of Knows

	mu       sync.Mutex
	files    map[string][]byte // published, by name
	receipts map[string]spool.Receipt
	kept     map[string][]byte // partial uploads, by idempotency key
	marks    map[spool.SpoolID][]spool.Watermark
	arrivals []spool.Arrival
	stagings []*fakeStaging
}

func newFakeInbox(t testing.TB) *fakeInbox {
	in := &fakeInbox{
		t: t, files: map[string][]byte{}, receipts: map[string]spool.Receipt{}, kept: map[string][]byte{}, marks: map[spool.SpoolID][]spool.Watermark{},
	}
	t.Cleanup(in.checkEndings)
	return in
}

// checkEndings reports every staged file that has not ended. The servers are closed by then, because
// their cleanups were registered later.
func (in *fakeInbox) checkEndings() {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, s := range in.stagings {
		if s.ending == "" {
			in.t.Errorf("staging of %q did not end", s.a.Name)
		}
	}
}

func (in *fakeInbox) Begin(a spool.Arrival) (spool.Staging, error) {
	return in.open(a, nil)
}

func (in *fakeInbox) Resume(a spool.Arrival, offset int64) (spool.Staging, error) {
	in.mu.Lock()
	have, ok := in.kept[a.Key]
	_, isPublished := in.receipts[a.Key]
	in.mu.Unlock()
	if isPublished {
		return in.open(a, nil)
	}
	if !ok {
		return nil, spool.ErrUnknown
	}
	if int64(len(have)) != offset {
		return nil, fmt.Errorf("resume: %w", &spool.OffsetError{Have: int64(len(have))})
	}
	return in.open(a, have)
}

func (in *fakeInbox) open(a spool.Arrival, have []byte) (spool.Staging, error) {
	in.mu.Lock()
	in.arrivals = append(in.arrivals, a)
	r, ok := in.receipts[a.Key]
	in.mu.Unlock()
	if ok && a.Key != "" {
		return nil, &spool.DeliveredError{Receipt: r}
	}
	if in.limit > 0 && a.Size > in.limit {
		return nil, spool.ErrTooLarge
	}
	if in.begin != nil {
		if err := in.begin(a); err != nil {
			return nil, err
		}
	}
	s := &fakeStaging{in: in, a: a, data: append(make([]byte, 0, min(max(a.Size, 0), maxReserved)), have...)}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.stagings = append(in.stagings, s)
	return s, nil
}

func (in *fakeInbox) Progress(key string) (spool.Progress, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if r, ok := in.receipts[key]; ok {
		return spool.Progress{Offset: r.Size, Size: r.Size, Receipt: &r}, nil
	}
	have, ok := in.kept[key]
	if !ok {
		return spool.Progress{}, spool.ErrUnknown
	}
	return spool.Progress{Offset: int64(len(have)), Size: -1}, nil
}

func (in *fakeInbox) PublishAll(files []spool.Staging) []spool.Result {
	out := make([]spool.Result, len(files))
	var wg sync.WaitGroup
	for i, f := range files {
		wg.Go(func() { out[i].Receipt, out[i].Err = f.Publish() })
	}
	wg.Wait()
	if in.published != nil {
		in.published()
	}
	return out
}

func (in *fakeInbox) Settle(id spool.SpoolID, marks []spool.Watermark) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.marks[id] = marks
}

func (in *fakeInbox) AcknowledgesProcessed() bool { return in.states != nil }

func (in *fakeInbox) States(keys []string) ([]spool.Processing, error) { return in.states(keys) }

func (in *fakeInbox) Knows(key string) (bool, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	_, ok := in.receipts[key]
	return ok, in.knowsErr
}

func (in *fakeInbox) file(name string) (string, bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	data, ok := in.files[name]
	return string(data), ok
}

func (in *fakeInbox) endings() []string {
	in.mu.Lock()
	defer in.mu.Unlock()
	var all []string
	for _, s := range in.stagings {
		all = append(all, s.ending)
	}
	return all
}

type fakeStaging struct {
	in     *fakeInbox
	a      spool.Arrival
	data   []byte
	ending string // guarded by in.mu
}

func (s *fakeStaging) Write(p []byte) (int, error) {
	if s.in.write != nil {
		if err := s.in.write(p); err != nil {
			return 0, err
		}
	}
	if s.data = append(s.data, p...); s.in.limit > 0 && int64(len(s.data)) > s.in.limit {
		return 0, spool.ErrTooLarge
	}
	return len(p), nil
}

func (s *fakeStaging) Announce(d spool.Digest) { s.a.Digest = &d }

// end records how the staging ended. It reports false if the staging had ended before.
func (s *fakeStaging) end(how string) bool {
	s.in.mu.Lock()
	defer s.in.mu.Unlock()
	if s.ending != "" {
		return false
	}
	s.ending = how
	return true
}

func (s *fakeStaging) Keep() error {
	if s.end("keep") {
		s.in.mu.Lock()
		defer s.in.mu.Unlock()
		s.in.kept[s.a.Key] = s.data
	}
	return nil
}

func (s *fakeStaging) Drop() error {
	s.end("drop")
	return nil
}

func (s *fakeStaging) Publish() (spool.Receipt, error) {
	if !s.end("publish") {
		return spool.Receipt{}, spool.ErrClosed
	}
	if s.in.publish != nil {
		if err := s.in.publish(s.a); err != nil {
			return spool.Receipt{}, err
		}
	}
	digest := spool.Digest(sha256.Sum256(s.data))
	if s.a.Digest != nil && digest != *s.a.Digest {
		return spool.Receipt{}, spool.ErrDigest
	}
	if s.a.Size >= 0 && s.a.Size != int64(len(s.data)) {
		return spool.Receipt{}, spool.ErrShort
	}
	r := spool.Receipt{ID: s.a.Key, Name: s.a.Name, PublishedAs: s.a.Name, Size: int64(len(s.data)), SHA256: digest, Retain: s.in.AcknowledgesProcessed()}
	if r.ID == "" {
		r.ID = "plain"
	}
	s.in.mu.Lock()
	defer s.in.mu.Unlock()
	s.in.files[s.a.Name] = s.data
	s.in.receipts[s.a.Key] = r
	delete(s.in.kept, s.a.Key)
	return r, nil
}

// collectorServer is a Collector that listens on the test's machine.
type collectorServer struct {
	t    testing.TB
	addr string
	url  string
	http *http.Client
}

// newTestCollector returns a collector for in.
func newTestCollector(in Inbox) *Collector {
	return NewCollector(CollectorConfig{
		ID: "c1", Cluster: "cluster1", NodeID: "n1", Inbox: func() Inbox { return in },
		Network: func() string { return "" }, Logger: slog.New(slog.DiscardHandler),
	})
}

// serveCollector starts a collector for in, after it has applied change unless that is nil.
func serveCollector(t testing.TB, in Inbox, change func(*Collector)) *collectorServer {
	t.Helper()
	c := newTestCollector(in)
	if change != nil {
		change(c)
	}
	return serveHandler(t, c)
}

func serveHandler(t testing.TB, h http.Handler) *collectorServer {
	t.Helper()
	srv := simnet.NewServer(t, nil)
	srv.Config = listen.NewServer(h, listen.Limits{}, nil)
	srv.Start()
	return &collectorServer{t, srv.Listener.Addr().String(), srv.URL, simnet.Client(t)}
}

// do sends a request, checks the response against openapi.yaml, and returns its status, headers and
// body.
func (s *collectorServer) do(method, path string, body io.Reader, headers ...string) (int, http.Header, []byte) {
	s.t.Helper()
	req, err := http.NewRequestWithContext(s.t.Context(), method, s.url+path, body)
	if err != nil {
		s.t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		req.Header.Add(headers[i], headers[i+1])
	}
	resp, err := s.http.Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	response, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	if err := document().CheckResponse(method, path, resp.StatusCode, resp.Header, response); err != nil {
		s.t.Error(err)
	}
	return resp.StatusCode, resp.Header, response
}

// wantProblem checks the status and code of a problem document.
func wantProblem(t testing.TB, status int, body []byte, wantStatus int, wantCode string) httpapi.Problem {
	t.Helper()
	var p httpapi.Problem
	if err := json.Unmarshal(body, &p); err != nil {
		t.Fatalf("the body is not a problem document: %v: %s", err, body)
	}
	if status != wantStatus || p.Status != wantStatus || p.Code != wantCode {
		t.Errorf("answer %d with %d %s, want %d %s: %s", status, p.Status, p.Code, wantStatus, wantCode, body)
	}
	return p
}

// wantReceipt checks that a response is the receipt for content under name.
func wantReceipt(t testing.TB, status int, body []byte, wantStatus int, key, name, content string) {
	t.Helper()
	if status != wantStatus {
		t.Fatalf("status %d, want %d: %s", status, wantStatus, body)
	}
	r, err := parseReceipt(status, body)
	if err != nil {
		t.Fatal(err)
	}
	o := offerOf(name, []byte(content))
	o.Key = key
	if err := matchReceipt(r, o); err != nil {
		t.Error(err)
	}
	if r.Name != name || r.Collector != "c1" || r.Durability != DurabilityGroup || r.Duplicate != (wantStatus == 200) {
		t.Errorf("receipt %+v", r)
	}
}
