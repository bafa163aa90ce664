package systemtest

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// faultProxy takes a collector's place in the table and misbehaves until it is repaired. Requests
// that it forwards reach the real collector, so a test also sees effects that the uploader cannot
// see.
type faultProxy struct {
	port     int
	proxy    *httputil.ReverseProxy
	hits     atomic.Int64
	repaired chan struct{} // closed by repair
	repair   func()
	fault    fault
}

// fault handles a request instead of the collector.
type fault func(f *faultProxy, w http.ResponseWriter, r *http.Request)

// newFaultProxy starts a proxy for an inbox and lists it in the table. A nil fault forwards everything.
func newFaultProxy(t testing.TB, in *inbox, bad fault) *faultProxy {
	t.Helper()
	behind := &url.URL{Scheme: "http", Host: net.JoinHostPort("127.0.0.1", strconv.Itoa(in.port))}
	f := &faultProxy{fault: bad, repaired: make(chan struct{})}
	f.repair = sync.OnceFunc(func() { close(f.repaired) })
	f.proxy = httputil.NewSingleHostReverseProxy(behind)
	f.proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, err error) {
		http.Error(w, err.Error(), http.StatusBadGateway)
	}
	if bad == nil {
		f.repair()
	}
	f.port = serveHTTP(t, http.HandlerFunc(f.serve))
	in.listed.port = f.port
	t.Cleanup(f.repair) // before the server closes: a fault may be waiting for it
	return f
}

func (f *faultProxy) serve(w http.ResponseWriter, r *http.Request) {
	f.hits.Add(1)
	select {
	case <-f.repaired:
		f.proxy.ServeHTTP(w, r)
	default:
		f.fault(f, w, r)
	}
}

// serveHTTP serves h on a free port of 127.0.0.1 until the end of the test.
func serveHTTP(t testing.TB, h http.Handler) (port int) {
	t.Helper()
	return serveHTTPAt(t, "127.0.0.1:0", h)
}

// serveHTTPAt serves h at an address.
func serveHTTPAt(t testing.TB, address string, h http.Handler) (port int) {
	t.Helper()
	ln, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		wg.Add(1)
		defer wg.Done()
		h.ServeHTTP(w, r)
	})}
	wg.Go(func() { _ = server.Serve(ln) }) // ends with ErrServerClosed
	t.Cleanup(func() {
		_ = server.Close()
		wg.Wait()
	})
	return ln.Addr().(*net.TCPAddr).Port
}

// faults are the ways in which a collector or a proxy can fail. The names also serve as cluster names.
var faults = map[string]fault{
	"responds-500": func(_ *faultProxy, w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		http.Error(w, "oops", http.StatusInternalServerError)
	},
	"responds-503": func(_ *faultProxy, w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Retry-After", "1")
		http.Error(w, "later", http.StatusServiceUnavailable)
	},
	"responds-507": func(_ *faultProxy, w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusInsufficientStorage)
		_, _ = io.WriteString(w, `{"type":"urn:bucket-relay:problem:full","title":"No space left","status":507,"code":"full"}`)
	},
	"wrong-digest": func(f *faultProxy, w http.ResponseWriter, r *http.Request) {
		f.falsify(w, r, regexp.MustCompile(`"sha256":"[0-9a-f]{8}`), `"sha256":"00000000`)
	},
	"wrong-id": func(f *faultProxy, w http.ResponseWriter, r *http.Request) {
		f.falsify(w, r, regexp.MustCompile(`"id":"[0-9a-f]{8}`), `"id":"00000000`)
	},
	"half-a-response": func(f *faultProxy, w http.ResponseWriter, r *http.Request) {
		status, body := f.forward(r)
		f.cut(w, fmt.Sprintf("HTTP/1.1 %d OK\r\nContent-Length: %d\r\n\r\n%s", status, len(body), body[:len(body)/2]))
	},
	"lost-response": func(f *faultProxy, w http.ResponseWriter, r *http.Request) {
		f.forward(r)
		f.cut(w, "")
	},
	"silent": func(f *faultProxy, _ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		select {
		case <-f.repaired:
		case <-r.Context().Done():
		}
	},
	"silent-at-once": func(f *faultProxy, w http.ResponseWriter, _ *http.Request) {
		conn := hijack(w)
		defer func() { _ = conn.Close() }()
		<-f.repaired
	},
	"a-page": func(_ *faultProxy, w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("Content-Type", "text/html")
		_, _ = io.WriteString(w, "<html><title>success</title><body>Please log in to the proxy</body></html>")
	},
	"created-nothing": func(_ *faultProxy, w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.WriteHeader(http.StatusCreated)
	},
	"redirects": func(_ *faultProxy, w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		http.Redirect(w, r, "/elsewhere", http.StatusTemporaryRedirect)
	},
	"resets-half-way": func(f *faultProxy, w http.ResponseWriter, r *http.Request) {
		_, _ = io.CopyN(io.Discard, r.Body, r.ContentLength/2)
		f.cut(w, "")
	},
	"cuts-half-way": func(f *faultProxy, w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(nil, r.Body, r.ContentLength/2) // the collector gets half of it
		f.forward(r)
		f.cut(w, "")
	},
}

// forward sends the request to the collector and returns the response.
func (f *faultProxy) forward(r *http.Request) (status int, body string) {
	rec := &recorder{header: http.Header{}}
	f.proxy.ServeHTTP(rec, r)
	return rec.status, rec.body.String()
}

// falsify forwards the request and alters the response.
func (f *faultProxy) falsify(w http.ResponseWriter, r *http.Request, pattern *regexp.Regexp, replacement string) {
	status, body := f.forward(r)
	w.WriteHeader(status)
	_, _ = io.WriteString(w, pattern.ReplaceAllString(body, replacement))
}

// cut writes text verbatim and closes the connection. If text is empty, it resets the connection.
func (f *faultProxy) cut(w http.ResponseWriter, text string) {
	conn := hijack(w)
	_, _ = io.WriteString(conn, text)
	if text == "" {
		_ = conn.(*net.TCPConn).SetLinger(0) // a reset would discard unsent text
	}
	_ = conn.Close()
}

func hijack(w http.ResponseWriter) net.Conn {
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		panic(err) // HTTP/1.1 can always be hijacked
	}
	return conn
}

// recorder is an http.ResponseWriter that stores the response.
type recorder struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (r *recorder) Header() http.Header { return r.header }

func (r *recorder) WriteHeader(status int) {
	if r.status == 0 && status >= 200 {
		r.status = status
	}
}

func (r *recorder) Write(p []byte) (int, error) {
	r.WriteHeader(http.StatusOK)
	return r.body.Write(p)
}

// toCluster is a nexthop expression for files whose names start with their cluster's name.
const toCluster = `'split(name, ".")[0]'`

// fileSizes covers every kind of transfer: empty, batched, with Expect: 100-continue, and resumable.
var fileSizes = []int{0, 1, 1000, 1000, 70_000, 300_000, 1_300_000}

// dropFiles renames one file of each size into an outbox and returns the names, which have the form
// <cluster>.<number>.<digest prefix>.bin.
func dropFiles(t testing.TB, outbox, cluster string, sizes ...int) (names []string) {
	t.Helper()
	tmp := filepath.Join(t.TempDir(), "file")
	for i, size := range sizes {
		body := make([]byte, size)
		sum := sha256.Sum256([]byte(cluster + strconv.Itoa(i)))
		_, _ = rand.NewChaCha8(sum).Read(body) // never fails
		name := fmt.Sprintf("%s.%d.%s.bin", cluster, i, fileSum(body))
		if err := os.WriteFile(tmp, body, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(tmp, filepath.Join(outbox, name)); err != nil {
			t.Fatal(err)
		}
		names = append(names, name)
	}
	return names
}

func fileSum(body []byte) string {
	sum := sha256.Sum256(body)
	return hex.EncodeToString(sum[:8])
}

// inboxNames lists the names that a consumer sees in the inbox.
func inboxNames(t testing.TB, in *inbox) []string {
	t.Helper()
	entries, err := os.ReadDir(in.dir)
	if err != nil {
		t.Fatal(err)
	}
	names := []string{}
	for _, e := range entries {
		if e.Name() != ".relay" {
			names = append(names, e.Name())
		}
	}
	return names
}

// awaitFiles waits until every name is in one of the inboxes.
func awaitFiles(t testing.TB, names []string, ins ...*inbox) {
	t.Helper()
	nodetest.Within(t, waitLimit, "files in "+ins[0].id, func() (bool, string) {
		var present []string
		for _, in := range ins {
			present = append(present, inboxNames(t, in)...)
		}
		missing := slices.DeleteFunc(slices.Clone(names), func(n string) bool { return slices.Contains(present, n) })
		return len(missing) == 0, fmt.Sprintf("missing %q", missing)
	})
}

// checkFiles fails the test unless the inboxes together hold exactly the named files, each once and intact.
func checkFiles(t testing.TB, names []string, ins ...*inbox) {
	t.Helper()
	var present []string
	for _, in := range ins {
		for _, name := range inboxNames(t, in) {
			present = append(present, name)
			body, err := os.ReadFile(filepath.Join(in.dir, name))
			if err != nil {
				t.Error(err)
			} else if sum := fileSum(body); !strings.Contains(name, sum) {
				t.Errorf("%s: %s is damaged: %d bytes, SHA-256 %s…", in.id, name, len(body), sum)
			}
		}
	}
	want := slices.Sorted(slices.Values(names))
	if slices.Sort(present); !slices.Equal(present, want) {
		t.Errorf("published %q\nwant %q", present, want)
	}
}
