package proxy

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// The system tests use a real proxy, and cover the setting env.
func TestConnect(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("Proxy-Authorization") != "Basic c2hvcDpzQGNyZXQ=":
			w.WriteHeader(http.StatusProxyAuthRequired)
		case r.Method != http.MethodConnect || r.RequestURI == "hub.test:22":
			w.WriteHeader(http.StatusForbidden)
		case r.RequestURI != "hub.test:443":
			w.WriteHeader(http.StatusBadGateway)
		}
	}))
	defer server.Close()
	for _, c := range []struct {
		user, address, failure string
		denied                 bool
	}{
		{"shop:s%40cret@", "hub.test:443", "", false},
		{"", "hub.test:443", "requires a user name and password", true},
		{"shop:cret@", "hub.test:443", "rejected the user name or password", true},
		{"shop:s%40cret@", "hub.test:22", "does not allow CONNECT to hub.test:22", true},
		{"shop:s%40cret@", "down.test:443", "cannot connect to down.test:443 (HTTP 502)", false},
	} {
		route, err := Route("http://" + c.user + server.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		conn, err := route.Dial(t.Context(), dial.Dialer{}, c.address)
		if err == nil {
			if c.failure != "" || conn.RemoteAddr().String() != c.address || conn.Close() != nil {
				t.Errorf("%+v: connected to %v", c, conn.RemoteAddr())
			}
		} else if text := dial.Cause(err); c.failure == "" || !strings.Contains(text, c.failure) || strings.Contains(text, "cret") || errors.Is(err, ErrDenied) != c.denied {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestConnectKeepsTheGreetingOfTheDestination(t *testing.T) {
	const greeting = "SSH-2.0-test\r\n"
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			_, _ = io.WriteString(conn, "HTTP/1.0 200 OK\r\nVia: test\r\n\r\n"+greeting) // the client checks the result
			_ = conn.Close()
		}
	}))
	defer server.Close()
	route, err := Route(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := route.Dial(t.Context(), dial.Dialer{}, "partner.test:22")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	if got, err := io.ReadAll(conn); string(got) != greeting {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestLoopbackBypassesARemoteProxy(t *testing.T) {
	for _, c := range []struct {
		setting, address string
		proxied          bool
	}{
		{"http://proxy.test:3128", "127.0.0.1:10088", false},
		{"http://proxy.test:3128", "localhost:10088", false},
		{"http://proxy.test:3128", "hub.test:10088", true},
		{"http://127.0.0.1:3128", "127.0.0.1:10088", true},
	} {
		choose, err := chooser(c.setting)
		if err != nil {
			t.Fatal(err)
		}
		if via, err := choose(c.address); err != nil || (via != nil) != c.proxied {
			t.Errorf("%+v: %v, %v", c, via, err)
		}
	}
}

func TestInvalidSettingIsNotQuoted(t *testing.T) {
	for _, setting := range []string{"proxy:3128", "socks5://a:secret@proxy", "http://a:secret@", "http://a:secret%@proxy", "http://proxy/secret", "http://secret:1#2@proxy"} {
		if _, err := Route(setting); !errors.Is(err, ErrSetting) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", setting, err)
		}
	}
}

func TestUnparsableVariableIsReported(t *testing.T) {
	for _, name := range []string{"HTTPS_PROXY", "https_proxy"} {
		for _, value := range []string{"a:secret%@proxy:3128", "http://a:secret@proxy:port", "proxy :3128", "http://[secret", "http://secret:1/2@proxy", " "} {
			t.Setenv("HTTPS_PROXY", "")
			t.Setenv(name, value)
			_, routeErr := Route(FromEnv)
			_, requestErr := FromEnvironment(httptest.NewRequest(http.MethodPost, "https://hook.test/", nil))
			for _, err := range []error{routeErr, requestErr} {
				if !errors.Is(err, ErrSetting) || !strings.Contains(strings.ToUpper(err.Error()), "HTTPS_PROXY") || strings.Contains(err.Error(), "secret") {
					t.Errorf("%s=%s: %v", name, value, err)
				}
			}
		}
	}
	for _, value := range []string{"proxy:3128", "a:s%40cret@proxy:3128", "http://[::1]:3128/", "socks5://proxy"} {
		t.Setenv("HTTPS_PROXY", value)
		if err := CheckEnvironment("https"); err != nil {
			t.Errorf("%s: %v", value, err)
		}
	}
}

// Package http reads the environment once, so no other test may let it select a proxy.
func TestEnvironmentHasExceptions(t *testing.T) {
	t.Setenv("HTTPS_PROXY", "http://proxy.example:3128")
	t.Setenv("NO_PROXY", ".lan.example,192.0.2.0/24")
	choose, err := chooser(FromEnv)
	if err != nil {
		t.Fatal(err)
	}
	for address, proxied := range map[string]bool{"hub.example:443": true, "hub.lan.example:443": false, "192.0.2.7:10088": false, "127.0.0.1:10088": false} {
		if via, err := choose(address); err != nil || (via != nil) != proxied {
			t.Errorf("%s: got %v, %v", address, via, err)
		}
	}
}
