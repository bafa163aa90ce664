package systemtest

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// legacyCollector is a fake of the Node.js bucket-collector. For any method, it stores the body
// under the raw URL path, and responds "success" as soon as the request ends. It ignores the
// relay's headers.
//
// It records two kinds of request that would harm the real collector: a request without a name
// crashes it, and any method other than PUT creates an empty file.
type legacyCollector struct {
	t    testing.TB
	dir  string
	port int

	mu      sync.Mutex
	puts    map[string]int // by raw name
	harmful []string
	broken  func(w http.ResponseWriter, r *http.Request) bool // overrides the handler if it returns true
}

func newLegacyCollector(t testing.TB) *legacyCollector {
	t.Helper()
	o := &legacyCollector{t: t, dir: t.TempDir(), puts: map[string]int{}}
	o.port = serveHTTP(t, o)
	return o
}

func (o *legacyCollector) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	o.mu.Lock()
	broken := o.broken
	o.mu.Unlock()
	if broken != nil && broken(w, r) {
		return
	}
	if strings.HasPrefix(r.Method, "RELAY-") { // Node.js itself rejects unknown methods
		conn := hijack(w)
		_, _ = io.WriteString(conn, "HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n")
		_ = conn.Close()
		return
	}
	name := strings.TrimPrefix(r.RequestURI, "/")
	o.mu.Lock()
	if r.Method != http.MethodPut || name == "" {
		o.harmful = append(o.harmful, r.Method+" "+r.RequestURI)
	}
	o.mu.Unlock()
	body, err := io.ReadAll(r.Body)
	if err != nil || name == "" {
		return
	}
	_, _ = io.WriteString(w, "success")
	tmp := filepath.Join(o.t.TempDir(), "tmp")
	if err := os.WriteFile(tmp, body, 0o600); err != nil {
		o.t.Error(err)
	}
	if err := os.Rename(tmp, filepath.Join(o.dir, name)); err != nil {
		o.t.Error(err)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.puts[name]++
}

// check fails the test if a request would have harmed the real collector.
func (o *legacyCollector) check() {
	o.t.Helper()
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.harmful) > 0 {
		o.t.Errorf("requests that would crash a Node.js collector or create empty files: %q", o.harmful)
	}
}

func (o *legacyCollector) setBroken(broken func(w http.ResponseWriter, r *http.Request) bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.broken = broken
}

// legacyUpload sends a file like the Node.js bucket-uploader: on a new connection, with minimal
// headers and an unescaped name. Unlike that program, it checks the response.
func legacyUpload(ctx context.Context, port int, name string, body []byte, chunked bool) error {
	return legacyUploadTo(ctx, net.JoinHostPort("127.0.0.1", strconv.Itoa(port)), name, body, chunked)
}

// legacyUploadTo is legacyUpload for any address.
func legacyUploadTo(ctx context.Context, address, name string, body []byte, chunked bool) error {
	conn, err := (&net.Dialer{Timeout: waitLimit}).DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	text := fmt.Sprintf("PUT /%s HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n", name, address)
	if chunked { // Node.js sends streams in chunks
		text += "Transfer-Encoding: chunked\r\n\r\n"
		for rest := body; len(rest) > 0; {
			n := min(len(rest), 64<<10)
			text += fmt.Sprintf("%x\r\n%s\r\n", n, rest[:n])
			rest = rest[n:]
		}
		text += "0\r\n\r\n"
	} else {
		text += fmt.Sprintf("Content-Length: %d\r\n\r\n%s", len(body), body)
	}
	if _, err := io.WriteString(conn, text); err != nil {
		return err
	}
	if a := readResponse(conn); a.status != http.StatusCreated {
		return fmt.Errorf("%s: %d %s", name, a.status, a.body)
	}
	return nil
}

// The test sends many files concurrently, like the Node.js uploader.
func TestLegacyUploaderDelivers(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	in := w.inbox("in", "c")
	w.node("down", in).startReady()
	r := readInbox(t, in.dir, takeSome)
	s := newSamples(41)
	var wg sync.WaitGroup
	slots := make(chan struct{}, 30) // the Node.js uploader's max_conn
	for i := range 200 {
		name, body := s.next()
		slots <- struct{}{}
		wg.Go(func() {
			if err := legacyUpload(t.Context(), in.port, name, body, i%4 != 0); err != nil {
				t.Error(err)
			}
			<-slots
		})
	}
	wg.Wait()
	r.await(waitLimit, s.made())
	r.check(s.made())
	in.checkStage()
}

// A current uploader delivers to a Node.js collector, including files claimed before a restart. It
// must report the delivery as at-least-once and send no harmful request.
func TestLegacyCollectorReceives(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	out := w.outbox("out", "c")
	o := newLegacyCollector(t)
	w.cluster("c").add("legacy", o.port)
	up := w.node("up", out)
	up.startReady()
	r := readInbox(t, o.dir, takeSome)
	s := newSamples(42)
	p := newProducer(t, out.dir, s)
	p.drop(200)
	p.dropOf(1, 300_000)
	p.dropOf(1, 3<<20)
	r.await(waitLimit, s.made())
	out.awaitEmpty(waitLimit)
	if target := targetOf(up, "legacy"); !target.AtLeastOnce {
		t.Errorf("spools does not say at least once: %+v", target)
	}
	if text := runClient(t, up, "spools"); !strings.Contains(text, "at least once") {
		t.Errorf("bucket-relay spools does not say at least once:\n%s", text)
	}

	o.setBroken(func(w http.ResponseWriter, r *http.Request) bool {
		_, _ = io.Copy(io.Discard, r.Body)
		http.Error(w, "no", http.StatusBadGateway)
		return true
	})
	p.drop(20)
	p.dropOf(2, 3<<20)
	p.dropOf(2, 300_000)
	out.awaitClaimed(24)
	up.kill()
	up.restart()
	up.awaitReady()
	o.setBroken(nil) // not earlier, or a file could arrive both from the killed node and as a retry
	r.await(waitLimit, s.made())
	out.awaitEmpty(waitLimit)
	r.check(s.made())
	o.check()
}

// runClient runs a client command against a node and returns what it prints.
func runClient(t testing.TB, n *node, args ...string) string {
	t.Helper()
	p := startProcess(t, filepath.Join(t.TempDir(), "client.log"), relayBinary(t), []string{"BUCKET_RELAY_ADDR=" + n.admin}, args...)
	if code := p.awaitEnd(waitLimit).ExitCode(); code != 0 {
		t.Errorf("bucket-relay %s: exit code %d\n%s", strings.Join(args, " "), code, p.output())
	}
	return p.output()
}

// Capabilities are tracked per collector, so only the Node.js collector is at-least-once.
func TestLegacyAndCurrentCollectorInOneCluster(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	out, in := w.outbox("out", "c"), w.inbox("ours", "c")
	o := newLegacyCollector(t)
	w.cluster("c").add("legacy", o.port)
	up := w.node("up", out)
	w.node("down", in).startReady()
	up.startReady()
	s := newSamples(43)
	ours, legacy := readInbox(t, in.dir, takeSome), readInbox(t, o.dir, takeSome)
	newProducer(t, out.dir, s).drop(100)
	ours.await(waitLimit, s.made())
	legacy.await(waitLimit, s.made())
	out.awaitEmpty(waitLimit)
	if target := targetOf(up, "ours"); target.AtLeastOnce {
		t.Errorf("the current collector is reported as at-least-once: %+v", target)
	}
	ours.check(s.made())
	legacy.check(s.made())
	o.check()
}

// That collector publishes whatever it has got, so an original that changes would arrive torn. The sender does not yet
// know the kind of the collector when it stages the first file.
func TestLegacyCollectorGetsOnlyPrivateCopies(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	copied := w.mkdir("copied")
	out := w.outbox("out", "c", fmt.Sprintf("copy: %q", copied))
	o := newLegacyCollector(t)
	o.setBroken(func(_ http.ResponseWriter, r *http.Request) bool {
		if types := out.claimedTypes(); r.Method == http.MethodPut && !slices.Equal(types, []fs.FileMode{0}) {
			t.Errorf("the queue has entries of the types %v during an upload, want one regular file", types)
		}
		return false
	})
	w.cluster("c").add("legacy", o.port)
	w.node("up", out).startReady()
	r := readInbox(t, o.dir, takeAll)
	s := newSamples(44)
	p := newProducer(t, copied, s)
	for range 2 {
		p.dropOf(1, lentSize)
		r.await(waitLimit, s.made())
		out.awaitEmpty(waitLimit)
	}
	r.check(s.made())
	o.check()
}
