package s3

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

func TestCheckRecognizesAServerThatIsNoStore(t *testing.T) {
	respond := func(status int, body string, header ...string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			for _, name := range header {
				w.Header().Set(name, `"1"`)
			}
			w.WriteHeader(status)
			_, _ = io.WriteString(w, body)
		}
	}
	const page = "<!doctype html><html><body>Sign in</body></html>"
	for name, handle := range map[string]http.HandlerFunc{
		"console":         respond(200, page),
		"page from S3":    respond(200, page, "ETag", "X-Amz-Request-Id"),
		"empty":           respond(200, ""),
		"empty with ETag": respond(200, "", "ETag", "X-Amz-Request-Id"),
		"no content":      respond(204, ""),
		"login":           respond(302, ""),
		"forbidden":       respond(403, page),
		"not found":       respond(404, page),
		"no PUT":          respond(501, page),
		"echo": func(w http.ResponseWriter, r *http.Request) {
			for name, values := range r.Header {
				if strings.HasPrefix(name, "X-") {
					w.Header()[name] = values
				}
			}
		},
	} {
		for _, overwrite := range []bool{false, true} {
			isolate(t, "", someKeys)
			b := mustOpen(t, Config{Overwrite: overwrite}, handle)
			err := b.Check(t.Context())
			if err == nil || remote.CauseOf(err).IsTransient() || !strings.Contains(err.Error(), "not an S3") || strings.Contains(err.Error(), "--overwrite") || b.Probe(t.Context()) == nil {
				t.Errorf("%s, overwrite %v: got %v", name, overwrite, err)
			}
		}
	}
}

func TestCheckRecommendsOverwriteOnlyIfItHelps(t *testing.T) {
	for rejected, helps := range map[string]bool{"If-None-Match": true, storageClassHeader: false} {
		isolate(t, "", someKeys)
		b := mustOpen(t, Config{StorageClass: "COLD"}, func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get(rejected) != "" {
				reject(w, http.StatusNotImplemented, "NotImplemented", "")
				return
			}
			accept(w, r)
		})
		if err := b.Check(t.Context()); remote.CauseOf(err) != remote.Unsupported || strings.Contains(err.Error(), "--overwrite") != helps {
			t.Errorf("%s: got %v", rejected, err)
		}
	}
}

func TestProbeNeedsAnAcceptedWrite(t *testing.T) {
	isolate(t, "", someKeys)
	var isDenied atomic.Bool
	b := mustOpen(t, Config{}, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("If-None-Match") != "": // the last probe could not be deleted
			reject(w, http.StatusPreconditionFailed, "PreconditionFailed", "")
		case isDenied.Load():
			reject(w, http.StatusForbidden, "AccessDenied", "")
		default:
			accept(w, r)
		}
	})
	if err := b.Probe(t.Context()); err != nil {
		t.Error(err)
	}
	isDenied.Store(true)
	wantError(t, b.Probe(t.Context()), "AccessDenied")
}

func TestARequestIsSentOnceAndAsStoresExpectIt(t *testing.T) {
	isolate(t, "[default]\nmax_attempts = 5\nrequest_checksum_calculation = when_supported\n", someKeys)
	var requests atomic.Int32
	b := mustOpen(t, Config{}, func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		for name := range r.Header {
			if name != checksumHeader && (strings.Contains(name, "Checksum") || name == "X-Amz-Trailer") {
				t.Errorf("the request has %s", name)
			}
		}
		if r.URL.RawQuery != "" || len(r.Header.Get("X-Amz-Content-Sha256")) != 64 || strings.Contains(r.Header.Get("Authorization"), "accept-encoding") {
			t.Errorf("got %s with %v", r.URL, r.Header)
		}
		reject(w, http.StatusServiceUnavailable, "SlowDown", "")
	})
	if wantError(t, b.Check(t.Context()), "SlowDown"); requests.Load() != 1 {
		t.Errorf("got %d requests", requests.Load())
	}
}

func TestInvalidOptionsAreRejected(t *testing.T) {
	isolate(t, "", "")
	for want, cfg := range map[string]Config{
		"--sse must be":           {Encryption: "kms"},
		"needs --sse aws:kms":     {Encryption: "AES256", KMSKey: "k"},
		"'Name: value'":           {Headers: []string{"x-key=hidden"}},
		"printable":               {Headers: []string{"x-key: hidden\r\nHost: b"}},
		"set twice":               {Headers: []string{"x-amz-storage-class: hidden"}, StorageClass: "B"},
		"set If-None-Match":       {Headers: []string{"if-none-match: hidden"}},
		"set X-Amz-Copy-Source":   {Headers: []string{"x-amz-copy-source: hidden"}},
		"is replaced and deleted": {ProbeName: "orders.csv"},
	} {
		cfg.URL, cfg.Endpoint = "s3://orders", "http://127.0.0.1:1"
		_, err := New(cfg)
		if wantError(t, err, want); err != nil && strings.Contains(err.Error(), "hidden") {
			t.Errorf("%v quotes the value", err)
		}
	}
}
