package proxy

import (
	"bufio"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// FromEnv is the setting that selects the proxy by HTTPS_PROXY and NO_PROXY.
const FromEnv = "env"

const (
	// responseTimeout limits the wait for the proxy, which first resolves the name and connects.
	responseTimeout = 30 * time.Second
	// maxResponseBytes limits the header of the proxy's response.
	maxResponseBytes = 16 << 10
)

var (
	// ErrSetting is returned for a setting that is neither FromEnv nor the URL of an HTTP proxy. The
	// text omits the setting, which may contain a password.
	ErrSetting = errors.New("not the URL of an HTTP proxy; use http://HOST:PORT or http://USER:PASSWORD@HOST:PORT")
	// ErrDenied is returned when the proxy rejects the credentials or the destination. Retrying does
	// not help until an operator acts.
	ErrDenied = errors.New("denied the connection")
)

// Route returns the route for a setting, which is "", FromEnv or http://[user:password@]host[:port].
// It returns a nil route for "", and ErrSetting for an invalid setting or an unparsable
// HTTPS_PROXY. The error completes a sentence that begins with the setting's name and "is".
//
// With a URL, loopback destinations bypass the proxy unless the proxy is on loopback too. FromEnv
// follows [http.ProxyFromEnvironment], which never uses a proxy for them.
func Route(setting string) (dial.Route, error) {
	choose, err := chooser(setting)
	if choose == nil {
		return nil, err
	}
	return func(ctx context.Context, d dial.Dialer, address string) (net.Conn, error) {
		via, err := choose(address)
		if err != nil {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
		}
		if via == nil {
			return d.Dial(ctx, address)
		}
		conn, err := connect(ctx, d, via, address)
		if err != nil {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
		}
		return conn, nil
	}, nil
}

// chooser returns a function that selects the proxy for a destination, or nil for none.
func chooser(setting string) (func(address string) (*url.URL, error), error) {
	switch setting {
	case "":
		return nil, nil
	case FromEnv:
		if err := CheckEnvironment("https"); err != nil {
			return nil, fmt.Errorf("env, but %w", err)
		}
		return fromEnvironment, nil
	}
	via, err := url.Parse(setting)
	if err != nil || !isSupported(via) {
		return nil, ErrSetting
	}
	return func(address string) (*url.URL, error) {
		if host, _, _ := net.SplitHostPort(address); isLoopback(host) && !isLoopback(via.Hostname()) {
			return nil, nil
		}
		return via, nil
	}, nil
}

func fromEnvironment(address string) (*url.URL, error) {
	via, err := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: address}})
	if err != nil || (via != nil && !isSupported(via)) {
		return nil, fmt.Errorf("HTTPS_PROXY is %w", ErrSetting)
	}
	return via, nil
}

func isSupported(via *url.URL) bool {
	return via.Scheme == "http" && isWellFormed(via) && strings.Trim(via.Path, "/") == ""
}

func isLoopback(host string) bool {
	if strings.EqualFold(host, "localhost") {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.Unmap().IsLoopback()
}

// connect opens a connection to address through the proxy.
func connect(ctx context.Context, d dial.Dialer, via *url.URL, address string) (net.Conn, error) {
	at := net.JoinHostPort(via.Hostname(), cmp.Or(via.Port(), "80"))
	conn, err := dial.Dialer{From: d.From, Timeout: d.Timeout}.Dial(ctx, at)
	if err != nil {
		return nil, fmt.Errorf("proxy %s is unreachable: %s", at, dial.Cause(err))
	}
	_ = conn.SetDeadline(time.Now().Add(responseTimeout)) // a closed connection fails below
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	began := time.Now()
	err = request(conn, via.User, address)
	if !stop() {
		return nil, context.Cause(ctx)
	}
	if err != nil {
		_ = conn.Close() // it carried no data
		return nil, fmt.Errorf("proxy %s %w", at, err)
	}
	_ = conn.SetDeadline(time.Time{})
	beyond := max(0, time.Since(began)-dial.Of(conn).Measure().RoundTrip)
	return dial.Through(conn, dial.Relay{From: d.From, Address: address, Beyond: beyond, Stall: d.Stall}), nil
}

// request sends CONNECT and reads the response. An error completes a sentence about the proxy.
func request(conn net.Conn, user *url.Userinfo, address string) error {
	req := &http.Request{
		Method: http.MethodConnect,
		URL:    &url.URL{Opaque: address},
		Host:   address,
		Header: http.Header{"User-Agent": {"bucket-relay"}},
	}
	if user != nil {
		password, _ := user.Password()
		req.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(user.Username()+":"+password)))
	}
	resp, err := roundTrip(conn, req)
	if err != nil {
		return fmt.Errorf("did not respond to CONNECT: %.200s", dial.Cause(err))
	}
	switch status := resp.StatusCode; {
	case status/100 == 2:
		return nil
	case status == http.StatusProxyAuthRequired && user == nil:
		return fmt.Errorf("%w: it requires a user name and password (HTTP %d)", ErrDenied, status)
	case status == http.StatusProxyAuthRequired || status == http.StatusUnauthorized:
		return fmt.Errorf("%w: it rejected the user name or password (HTTP %d)", ErrDenied, status)
	case status == http.StatusForbidden || status == http.StatusMethodNotAllowed:
		return fmt.Errorf("%w: it does not allow CONNECT to %s (HTTP %d)", ErrDenied, address, status)
	}
	return fmt.Errorf("cannot connect to %s (HTTP %d)", address, resp.StatusCode)
}

// roundTrip sends req and reads the header of the response, but no byte that follows it.
func roundTrip(conn net.Conn, req *http.Request) (*http.Response, error) {
	if err := req.Write(conn); err != nil {
		return nil, err
	}
	return http.ReadResponse(bufio.NewReader(io.LimitReader(byteReader{conn}, maxResponseBytes)), req)
}

// byteReader reads one byte at a time. A buffer above it therefore takes no data from a destination that
// speaks first, as an SSH server does.
type byteReader struct{ io.Reader }

func (r byteReader) Read(p []byte) (int, error) { return r.Reader.Read(p[:min(len(p), 1)]) }

// CheckEnvironment returns an ErrSetting if the proxy variable for a URL scheme, "http" or "https",
// is set but is not a URL or HOST:PORT. Package http would connect directly in that case. The error
// names the variable and omits its value.
func CheckEnvironment(scheme string) error {
	for _, name := range []string{strings.ToUpper(scheme) + "_PROXY", scheme + "_proxy"} { // in the order of package http
		value := os.Getenv(name)
		if value == "" {
			continue
		}
		if !strings.Contains(value, "://") {
			value = "http://" + value
		}
		if via, err := url.Parse(value); err != nil || !isWellFormed(via) {
			return fmt.Errorf("%s is %w", name, ErrSetting)
		}
		break
	}
	return nil
}

// FromEnvironment is like [http.ProxyFromEnvironment], but returns the error of CheckEnvironment unless
// the request goes to a loopback address.
func FromEnvironment(r *http.Request) (*url.URL, error) {
	if err := CheckEnvironment(r.URL.Scheme); err != nil && !isLoopback(r.URL.Hostname()) {
		return nil, err
	}
	return http.ProxyFromEnvironment(r)
}

// isWellFormed reports whether a proxy's URL has a host and no stray "@". An unescaped "/", "?" or "#"
// in a password leaves such an "@", and turns the user name and a part of the password into the host.
func isWellFormed(via *url.URL) bool {
	return via.Hostname() != "" && !strings.Contains(via.Path+via.RawQuery+via.Fragment, "@")
}
