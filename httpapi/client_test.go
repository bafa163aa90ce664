package httpapi

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

func TestClientErrors(t *testing.T) {
	t.Parallel()
	page := newTestClient(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "<html>") }))
	if _, err := page.Status(t.Context()); err == nil || !strings.Contains(err.Error(), "the response is not from bucket-relay") {
		t.Errorf("HTML response: got %v", err)
	}
	away := newTestClient(t, http.RedirectHandler("http://127.0.0.1:1/", http.StatusFound))
	if p, ok := errors.AsType[*Problem](second(away.Status(t.Context()))); !ok || p.Status != http.StatusFound {
		t.Errorf("got %v, want the redirect as a problem", p)
	}
	srv := httptest.NewServer(http.NotFoundHandler())
	gone, err := NewClient(srv.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	srv.Close()
	if _, err := gone.Status(t.Context()); !errors.Is(err, ErrNoNode) || !strings.Contains(err.Error(), gone.Addr()) {
		t.Errorf("closed port: got %v, want ErrNoNode and the address", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := page.Status(ctx); !errors.Is(err, context.Canceled) || errors.Is(err, ErrNoNode) {
		t.Errorf("canceled: got %v", err)
	}
}

func TestClientAddresses(t *testing.T) {
	t.Parallel()
	for addr, want := range map[string]string{
		"127.0.0.1:10088": "http://127.0.0.1:10088", "http://n1:1/": "http://n1:1", "[::1]:2": "http://[::1]:2",
		"https://n1:1": "", "http://": "", "": "", "http://n1/path": "", "http://u:p@n1:1": "", "http://n1:1?q": "", "unix:///x": "",
	} {
		c, err := NewClient(addr)
		switch {
		case want == "" && err == nil:
			t.Errorf("%q: accepted as %s, want an error", addr, c.Addr())
		case want != "" && (err != nil || c.Addr() != want):
			t.Errorf("%q: got %v, %v", addr, c, err)
		}
	}
}

func TestClientCompletesAnAddress(t *testing.T) {
	for addr, want := range map[string]string{
		"n1": "http://n1:10088", "10.0.0.1": "http://10.0.0.1:10088", "::1": "http://[::1]:10088", "[::1]": "http://[::1]:10088",
		"n1:1": "http://n1:1", "[::1]:1": "http://[::1]:1", "http://n1": "http://n1", "http://n1:1/": "http://n1:1", "": "", ":/": "",
	} {
		c, err := NewClient(addr)
		if (err == nil) != (want != "") || err == nil && c.Addr() != want {
			t.Errorf("%q: %v, %v; want %q", addr, c, err, want)
		}
	}
}

// The limit applies to the decompressed size.
func TestClientLimitsResponseSize(t *testing.T) {
	tier.NoRace(t)
	t.Parallel()
	var bomb bytes.Buffer
	zw, _ := gzip.NewWriterLevel(&bomb, gzip.BestSpeed) // the level is valid
	_, _ = zw.Write(make([]byte, MaxResponseBytes+1))   // writes to memory cannot fail
	_ = zw.Close()
	c := newTestClient(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		_, _ = w.Write(bomb.Bytes())
	}))
	if _, err := c.Status(t.Context()); !errors.Is(err, ErrResponseTooLarge) {
		t.Errorf("%d bytes: %v", bomb.Len(), err)
	}
	for size, want := range map[int]error{8: nil, 9: ErrResponseTooLarge} {
		if err := copyBounded(io.Discard, strings.NewReader("123456789"[:size]), 8); !errors.Is(err, want) {
			t.Errorf("%d bytes of 8: %v, want %v", size, err, want)
		}
	}
}

// newTokenClient returns a client that sends the token "whole" or its short form to h. It uses the
// scheme https without encryption.
func newTokenClient(t *testing.T, h http.HandlerFunc, onTime func(time.Time)) *Client {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	c, err := NewClientWith(Access{
		Secure:       func(ctx context.Context, address string, dial Dial) (net.Conn, error) { return dial(ctx, address) },
		Token:        func(string) string { return "whole" },
		ShortToken:   func(string) string { return "short" },
		OnMemberTime: onTime,
	}, server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func TestWatchSendsWholeTokenIfShortFormIsRejected(t *testing.T) {
	t.Parallel()
	sent := make(chan string, 3)
	c := newTokenClient(t, func(w http.ResponseWriter, r *http.Request) {
		if sent <- r.Header.Get("Authorization"); r.Header.Get("Authorization") != "Bearer whole" {
			WriteProblem(w, r, ErrNoToken)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	}, nil)
	got, err := c.Watch(t.Context(), Watch{Tag: "t", Wait: time.Second})
	if err != nil || got != (Watched{Tag: "t"}) || len(sent) != 2 || <-sent != "Bearer short" {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestClientLearnsAndReportsAnotherClock(t *testing.T) {
	t.Parallel()
	member := time.Now().AddDate(0, 0, 40).UTC().Truncate(time.Second)
	var learned time.Time
	c := newTokenClient(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Date", member.Format(http.TimeFormat))
		WriteProblem(w, r, fmt.Errorf("%w: the token has expired", ErrNoToken))
	}, func(at time.Time) { learned = at })
	_, err := c.Status(t.Context())
	if !errors.Is(err, ErrNoToken) || !strings.Contains(err.Error(), "the clock of this machine shows 2") || !learned.Equal(member) {
		t.Errorf("got %v and the time %v, want the local clock in the error and the time %v", err, learned, member)
	}
}

func TestTokenClientSendsItsTokenOnlyToAVerifiedNode(t *testing.T) {
	t.Parallel()
	sent := make(chan string, 1)
	node := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		sent <- r.Header.Get("Authorization")
		_, _ = io.WriteString(w, "{}")
	}))
	t.Cleanup(node.Close)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: node.Certificate().Raw})
	status := func(addr string, ca []byte) error {
		c, err := NewTokenClient(addr, "secret\n", ca)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		_, err = c.Status(t.Context())
		return err
	}
	for _, addr := range []string{node.URL, node.Listener.Addr().String()} {
		if err := status(addr, ca); err != nil {
			t.Fatalf("%s: %v", addr, err)
		}
		if got := <-sent; got != "Bearer secret" {
			t.Errorf("%s: sent %q", addr, got)
		}
	}
	for addr, ca := range map[string][]byte{node.URL: nil, strings.Replace(node.URL, "127.0.0.1", "localhost", 1): ca} {
		err := status(addr, ca)
		if _, isUntrusted := errors.AsType[*tls.CertificateVerificationError](err); !isUntrusted || len(sent) > 0 {
			t.Fatalf("%s: got %v, want a rejected certificate", addr, err)
		}
	}
}

func TestClientExplainsWhatEncryptionNeeds(t *testing.T) {
	t.Parallel()
	errorOf := func(_ *Client, err error) error { return err }
	for want, err := range map[string]error{
		"NewTokenClient":      errorOf(NewClient("https://n1:10088")),
		"a token needs https": errorOf(NewTokenClient("http://n1:10088", "secret", nil)),
		"want https://host":   errorOf(NewTokenClient("https://n1:10088/v1", "secret", nil)),
		"the token is empty":  errorOf(NewTokenClient("n1", "\n", nil)),
		"not in PEM format":   errorOf(NewTokenClient("n1", "secret", []byte("ca.pem"))),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
