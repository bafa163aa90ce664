package s3

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// isolate replaces the AWS variables and files of the person who runs the test. It returns the home
// directory, which has the given configuration file and credentials file unless they are empty.
func isolate(t *testing.T, config, credentials string, variables ...string) (home string) {
	t.Helper()
	for _, pair := range os.Environ() {
		if name, _, _ := strings.Cut(pair, "="); strings.HasPrefix(name, "AWS_") || strings.HasPrefix(name, "S3_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://127.0.0.1:1") // the SDK uses its own dialer for this service
	home = t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("USERPROFILE", home)
	for name, text := range map[string]string{"config": config, "credentials": credentials} {
		if text != "" {
			mustWrite(t, filepath.Join(home, ".aws", name), text)
		}
	}
	for _, pair := range variables {
		name, value, _ := strings.Cut(pair, "=")
		t.Setenv(name, value)
	}
	return home
}

const someKeys = "[default]\naws_access_key_id = id\naws_secret_access_key = secret\n"

func mustWrite(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
}

// mustOpen returns a bucket whose connections all end on a loopback server, whatever host they are
// meant for. They use no TLS and no proxy.
func mustOpen(t *testing.T, cfg Config, handle http.HandlerFunc) *Bucket {
	t.Helper()
	server := httptest.NewServer(handle)
	t.Cleanup(server.Close)
	if cfg.URL == "" {
		cfg.URL = "s3://orders"
	}
	b, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "tcp", server.Listener.Addr().String())
	}
	b.client.transport.Proxy, b.client.transport.DialContext, b.client.transport.DialTLSContext = nil, dial, dial
	t.Cleanup(b.client.transport.CloseIdleConnections)
	return b
}

// accept responds as a store that has accepted an object.
func accept(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("ETag", `"1"`)
	w.Header().Set(checksumHeader, r.Header.Get(checksumHeader))
}

func reject(w http.ResponseWriter, status int, code, more string) {
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code>%s</Error>", code, more)
}

// scopeOf returns the region and the service for which a request is signed.
func scopeOf(r *http.Request) string {
	fields := strings.Split(r.Header.Get("Authorization"), "/")
	return fields[2] + "/" + fields[3]
}

func wantError(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("got %v, want %q", err, part)
		}
	}
}
