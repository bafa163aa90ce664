package httplink

import (
	"crypto/sha256"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/linktest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// switchable is a collector whose handler a test can replace, as when other software takes over the
// address.
type switchable struct {
	link.Endpoint
	handler atomic.Pointer[http.HandlerFunc]

	mu       sync.Mutex
	requests []string // method and target; guarded by mu
}

func newSwitchable(t *testing.T, h http.HandlerFunc) *switchable {
	t.Helper()
	s := new(switchable)
	s.handler.Store(&h)
	server := simnet.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		s.requests = append(s.requests, r.Method+" "+r.RequestURI)
		s.mu.Unlock()
		(*s.handler.Load())(w, r)
	}))
	s.Address = server.Listener.Addr().String()
	return s
}

func (s *switchable) set(h http.HandlerFunc) { s.handler.Store(&h) }

// wantRequests checks the requests since its last call.
func (s *switchable) wantRequests(t *testing.T, want ...string) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Equal(s.requests, want) {
		t.Errorf("got the requests %q, want %q", s.requests, want)
	}
	s.requests = nil
}

// relayHandler returns the real collector endpoint, and the directory of its inbox.
func relayHandler(t *testing.T, subdirectories bool) (http.HandlerFunc, string) {
	t.Helper()
	dir := t.TempDir()
	in, err := inbox.Open(t.Context(), inbox.Config{Dir: dir, Subdirectories: subdirectories, ReserveBytes: -1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = in.Close() })
	return transfer.NewCollector(transfer.CollectorConfig{
		ID: "c1", Subdirectories: subdirectories, Logger: slog.New(slog.DiscardHandler),
		Network: func() string { return "" }, Inbox: func() transfer.Inbox { return in },
	}).ServeHTTP, dir
}

// legacyHandler responds like the Node.js collector and stores nothing.
func legacyHandler(w http.ResponseWriter, r *http.Request) {
	if r.Method == "RELAY-WHO" {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	_, _ = io.Copy(io.Discard, r.Body)
	_, _ = io.WriteString(w, "success")
}

// wantCodes sends a file under each name and checks the error codes. "" stands for a receipt.
func wantCodes(t *testing.T, l link.Link, names []string, want ...string) []spool.Result {
	t.Helper()
	var offers []link.Offer
	for _, name := range names {
		offers = append(offers, linktest.NewOffer(name, 3))
	}
	results := l.Send(t.Context(), offers)
	got := make([]string, len(results))
	for i, r := range results {
		if r.Err != nil {
			got[i] = link.ErrorOf(r.Err).Code
		}
	}
	if !slices.Equal(got, want) {
		t.Fatalf("%q: got the codes %q, want %q; results: %+v", names, got, want, results)
	}
	return results
}

func wantCapabilities(t *testing.T, l link.Link, want link.Capabilities) {
	t.Helper()
	if got := l.Capabilities(); got != want {
		t.Errorf("got the capabilities %+v, want %+v", got, want)
	}
}

func TestNoNodeMatchesTheAddressFormat(t *testing.T) {
	if link.NoNode != httpapi.Unnamed {
		t.Errorf("link.NoNode is %q, but httpapi.Unnamed is %q", link.NoNode, httpapi.Unnamed)
	}
}

func TestFilesAreDeliveredIntoSubdirectories(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		relay, dir := relayHandler(t, true)
		c := newSwitchable(t, relay)
		l := newTestPool(t).Open(c.Endpoint)
		names := []string{"2026/12/a %b.json", "2026/12/b", "c", "invoice\u200f.pdf"}
		wantCodes(t, l, names[:1], "")
		wantCodes(t, l, names[1:], "", "", "")
		c.wantRequests(t, "RELAY-WHO /", "PUT /2026/12/a%20%25b.json", "POST /")
		wantCapabilities(t, l, link.Capabilities{Known: true, Batches: true, Accepts: spool.AcceptsSubdirectories})
		for _, name := range names {
			if content, err := os.ReadFile(filepath.Join(dir, name)); err != nil || sha256.Sum256(content) != *linktest.NewOffer(name, 3).Digest {
				t.Errorf("%s: got %q, %v", name, content, err)
			}
		}
	})
}

func TestUnsupportedNamesAreNotSent(t *testing.T) {
	t.Parallel()
	current := func(t *testing.T) http.HandlerFunc {
		relay, _ := relayHandler(t, false)
		return relay
	}
	legacy := func(*testing.T) http.HandlerFunc { return legacyHandler }
	long, marked := strings.Repeat("注", 80)+".csv", "invoice\u200f.pdf"
	for kind, tc := range map[string]struct {
		handler func(*testing.T) http.HandlerFunc
		codes   map[string]string // by name
	}{
		"without subdirectories": {current, map[string]string{"sub/a": link.CodeNoSubdirectories, ".a": link.CodeNoTree}},
		"Node.js": {legacy, map[string]string{
			"sub/a": link.CodeNoSubdirectories, long: link.CodeLegacyName, marked: link.CodeLegacyName,
			strings.Repeat("注", 30): link.CodeLegacyName, // 90 bytes, but 270 with escapes
		}},
	} {
		simnet.Run(t, kind, func(t *testing.T) {
			c := newSwitchable(t, tc.handler(t))
			l := newTestPool(t).Open(c.Endpoint)
			sendAll := func() {
				for name, code := range tc.codes {
					wantCodes(t, l, []string{name}, code)
					if e := link.ErrorOf(wantCodes(t, l, []string{name, name}, code, code)[1].Err); e.Outcome != link.Refused {
						t.Errorf("%s: got the outcome %v, want refused", name, e.Outcome)
					}
				}
			}
			sendAll()
			wantCodes(t, l, []string{"plain"}, "")
			sendAll()
			c.wantRequests(t, "RELAY-WHO /", "PUT /plain")
		})
	}
}

func TestExecutableFileNeedsATreeInbox(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		relay, _ := relayHandler(t, true)
		c := newSwitchable(t, relay)
		o := linktest.NewOffer("run", 3)
		o.Executable = true
		err := newTestPool(t).Open(c.Endpoint).Send(t.Context(), []link.Offer{o})[0].Err
		if err == nil || link.ErrorOf(err).Code != link.CodeNoTree {
			t.Errorf("got %v", err)
		}
		c.wantRequests(t, "RELAY-WHO /")
	})
}

func TestSupportedNamesAreQueriedAgainAfterTheTTL(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		c := newSwitchable(t, legacyHandler)
		l := newTestPool(t).Open(c.Endpoint)
		wantCodes(t, l, []string{"sub/a"}, link.CodeNoSubdirectories)
		relay, _ := relayHandler(t, true)
		c.set(relay)
		time.Sleep(identityTTL)
		wantCodes(t, l, []string{"sub/a"}, "")
	})
}

func TestFailedQueryAffectsOnlyNamesAtRisk(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		relay, _ := relayHandler(t, true)
		c := newSwitchable(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == "RELAY-WHO" {
				panic(http.ErrAbortHandler)
			}
			relay(w, r)
		})
		l := newTestPool(t).Open(c.Endpoint)
		wantCodes(t, l, []string{"a"}, "")
		wantCodes(t, l, []string{"b", "sub/c", "d"}, "", link.CodeUnreachable, "")
	})
}

// The wrong protocol would store "a%41" as "aA" or "a%2541".
func TestNameSurvivesAReplacedCollector(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		relay, _ := relayHandler(t, false)
		c := newSwitchable(t, legacyHandler)
		l := newTestPool(t).Open(c.Endpoint)
		for range 2 {
			c.set(legacyHandler)
			wantCodes(t, l, []string{"a%41"}, "")
			wantCapabilities(t, l, link.Capabilities{Known: true, Legacy: true, Accepts: spool.AcceptsFiles})
			c.set(relay)
			wantCodes(t, l, []string{"a%41"}, "")
			wantCapabilities(t, l, link.Capabilities{Known: true, Batches: true, Accepts: spool.AcceptsFiles})
			c.wantRequests(t, "RELAY-WHO /", "PUT /a%41", "RELAY-WHO /", "PUT /a%2541")
		}
	})
}

func TestReceiptRevealsAReplacedCollector(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		relay, _ := relayHandler(t, false)
		c := newSwitchable(t, legacyHandler)
		l := newTestPool(t).Open(c.Endpoint)
		wantCapabilities(t, l, link.Capabilities{})
		wantCodes(t, l, []string{"a"}, "")
		wantCapabilities(t, l, link.Capabilities{Known: true, Legacy: true})
		c.set(relay)
		wantCodes(t, l, []string{"b"}, "")
		wantCapabilities(t, l, link.Capabilities{Known: true, Batches: true})
		c.wantRequests(t, "PUT /a", "PUT /b")
	})
}

func TestRejectedBatchIsNotTriedAgain(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		relay, _ := relayHandler(t, false)
		c := newSwitchable(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				http.Error(w, "the proxy forbids POST", http.StatusMethodNotAllowed)
				return
			}
			relay(w, r)
		})
		l := newTestPool(t).Open(c.Endpoint)
		wantCodes(t, l, []string{"a"}, "")
		wantCodes(t, l, []string{"b", "c"}, link.CodeNoBatch, link.CodeNoBatch)
		wantCapabilities(t, l, link.Capabilities{})
		wantCodes(t, l, []string{"b", "c"}, "", "")
		wantCapabilities(t, l, link.Capabilities{Known: true})
		c.wantRequests(t, "PUT /a", "POST /", "PUT /b", "PUT /c")
	})
}

// A TCP connection proves nothing about a hung process, so a probe is a request wherever that is safe.
func TestProbeSendsARequestUnlessTheCollectorMayBeLegacy(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		relay, _ := relayHandler(t, false)
		c := newSwitchable(t, relay)
		probe := func(l link.Link, want ...string) {
			t.Helper()
			if err := l.Probe(t.Context()); err != nil {
				t.Error(err)
			}
			c.wantRequests(t, want...)
		}
		p := newTestPool(t)
		probe(p.Open(link.Endpoint{Address: c.Address, Collector: "c1"}), "GET /")
		probe(p.Open(link.Endpoint{Address: c.Address, Node: "client"}), "GET /")
		probe(p.Open(link.Endpoint{Address: c.Address, Node: link.NoNode}))
		l := p.Open(c.Endpoint)
		probe(l)
		wantCodes(t, l, []string{"a"}, "")
		probe(l, "PUT /a", "GET /")
	})
}

func TestFileIsNotSentAgainWhileAProbeIsRejected(t *testing.T) {
	t.Parallel()
	for code, rejection := range map[string]error{
		link.CodeNoToken: httpapi.ErrNoToken, link.CodeForbidden: httpapi.ErrForbidden, link.CodePaused: httpapi.Pause{}.Problem(),
	} {
		simnet.Run(t, code, func(t *testing.T) {
			s := newSwitchable(t, func(w http.ResponseWriter, r *http.Request) { httpapi.WriteProblem(w, r, rejection) })
			s.Collector = "c"
			l := newPoolWith(t, Config{}).Open(s.Endpoint)
			for range 3 {
				wantCodes(t, l, []string{"a"}, code)
			}
			s.wantRequests(t, "PUT /a", "GET /", "GET /")

			accept, _ := relayHandler(t, false)
			s.set(accept)
			wantCodes(t, l, []string{"a"}, "")
			wantCodes(t, l, []string{"b"}, "")
			s.wantRequests(t, "GET /", "PUT /a", "PUT /b")
		})
	}
}
