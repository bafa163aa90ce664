package linktest

import (
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/listen"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/compress"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// The ids of the collector that StartCollector runs.
const (
	network     = "net"
	collectorID = "c1"
	cluster     = "orders"
)

// Collector is a running collector for one test. It stops when the test ends.
type Collector struct {
	Endpoint link.Endpoint
	Legacy   bool // it behaves like the collector of bucket-relay for Node.js
	// AcknowledgesProcessed reports that the collector asks senders to retain their files.
	AcknowledgesProcessed bool

	isWorker bool
	dir      string
	listener *faultyListener
	requests atomic.Int64
	inbox    *recordingInbox // nil for a legacy collector
}

// StartCollector runs the collector endpoint of package transfer with an inbox on disk. The collector
// does not accept subdirectories.
func StartCollector(t *testing.T) *Collector {
	t.Helper()
	return startCurrentCollector(t, inbox.Config{})
}

// StartAcknowledgingCollector is like StartCollector, but the collector acknowledges processed files. It
// skips the test if the file system has no extended attributes.
func StartAcknowledgingCollector(t *testing.T) *Collector {
	t.Helper()
	return startCurrentCollector(t, inbox.Config{AcknowledgeProcessed: true})
}

// StartWorker is like StartAcknowledgingCollector for an inbox with the option `worker`.
func StartWorker(t *testing.T) *Collector {
	t.Helper()
	return startCurrentCollector(t, inbox.Config{AcknowledgeProcessed: true, Worker: true, Cluster: cluster})
}

func startCurrentCollector(t *testing.T, cfg inbox.Config) *Collector {
	t.Helper()
	return startCollector(t, cfg, func(ln net.Listener) net.Listener {
		return compress.NewListener(ln, compress.DefaultLimit, slog.New(slog.DiscardHandler))
	}, func(h http.Handler) http.Handler { return h })
}

// StartProxiedCollector is like StartCollector, but the sender sees neither compression nor compact batches, as through
// an HTTP proxy.
func StartProxiedCollector(t *testing.T) *Collector {
	t.Helper()
	return startCollector(t, inbox.Config{}, func(ln net.Listener) net.Listener { return ln }, func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost && !strings.HasPrefix(r.Header.Get("Content-Type"), "multipart/mixed") {
				t.Errorf("a batch has the type %s, which was not announced", r.Header.Get("Content-Type"))
			}
			h.ServeHTTP(unannounced{w}, r)
		})
	})
}

// unannounced removes the announcement of compact batches from a response.
type unannounced struct{ http.ResponseWriter }

func (w unannounced) WriteHeader(status int) {
	w.Header().Del("Accept-Post")
	w.ResponseWriter.WriteHeader(status)
}

func (w unannounced) Write(p []byte) (int, error) {
	w.Header().Del("Accept-Post")
	return w.ResponseWriter.Write(p)
}

func (w unannounced) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func startCollector(
	t *testing.T, cfg inbox.Config, wrap func(net.Listener) net.Listener, middleware func(http.Handler) http.Handler,
) *Collector {
	t.Helper()
	c := newCollector(t)
	c.Endpoint.Network = network
	c.Endpoint.Collector = collectorID
	c.AcknowledgesProcessed = cfg.AcknowledgeProcessed
	c.isWorker = cfg.Worker
	if cfg.AcknowledgeProcessed && inbox.CheckTags(c.dir) != nil { // tmpfs has extended attributes only since Linux 6.6
		c.dir = t.TempDir()
		if err := inbox.CheckTags(c.dir); err != nil {
			t.Skip(err)
		}
	}
	cfg.Dir = c.dir
	cfg.ReserveBytes = -1
	in, err := inbox.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	c.inbox = &recordingInbox{Inbox: in}
	var worker transfer.Worker
	if cfg.Worker {
		worker = idleWorker{in}
	}
	handler := transfer.NewCollector(transfer.CollectorConfig{
		ID:      collectorID,
		Cluster: cluster,
		Worker:  worker,
		Logger:  slog.New(slog.DiscardHandler),
		Network: func() string { return network },
		Inbox:   func() transfer.Inbox { return c.inbox },
	})
	server := httptest.Server{Listener: wrap(transfer.Listener{Listener: c.listener})}
	server.Config = listen.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c.requests.Add(1)
		middleware(handler).ServeHTTP(w, r)
	}), listen.Limits{}, nil)
	server.Start()
	t.Cleanup(func() {
		c.Stop()
		server.Close() // waits for the handlers
		if err := in.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

func newCollector(t *testing.T) *Collector {
	t.Helper()
	ln := simnet.Listen(t, "127.0.0.1:0")
	return &Collector{Endpoint: link.Endpoint{Address: ln.Addr().String()}, dir: disktest.MemDir(t), listener: &faultyListener{Listener: ln}}
}

// Stop closes the collector's port and its connections.
func (c *Collector) Stop() { c.listener.stop() }

// SetFault sets what happens to the collector's responses from now on.
func (c *Collector) SetFault(f Fault) { c.listener.fault.Store(int32(f)) }

// Requests returns how many requests have reached the collector's handler.
func (c *Collector) Requests() int { return int(c.requests.Load()) }

// Files returns the content of every published file by name.
func (c *Collector) Files(t *testing.T) map[string][]byte {
	t.Helper()
	entries, err := os.ReadDir(c.dir)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{}
	for _, e := range entries {
		if e.IsDir() || strings.HasSuffix(e.Name(), ".tmp") {
			continue
		}
		content, err := os.ReadFile(filepath.Join(c.dir, e.Name()))
		if err != nil {
			t.Fatal(err)
		}
		files[e.Name()] = content
	}
	return files
}

// recordingInbox is an inbox that remembers the last watermarks that it received.
type recordingInbox struct {
	*inbox.Inbox
	marks atomic.Pointer[[]spool.Watermark]
}

// Settle implements transfer.Inbox.
func (in *recordingInbox) Settle(id spool.SpoolID, marks []spool.Watermark) {
	in.marks.Store(&marks)
	in.Inbox.Settle(id, marks)
}
