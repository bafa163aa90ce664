package notify

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/proxy"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// newTransport returns the transport for webhooks. setting is the value of network.proxy. Without a URL
// there, the usual environment variables apply.
func newTransport(from *dial.Machine, setting string) http.RoundTripper {
	choose := proxy.FromEnvironment
	if via, err := url.Parse(setting); err == nil && via.Host != "" {
		choose = func(r *http.Request) (*url.URL, error) {
			if config.IsLoopback(r.URL.Hostname()) && !config.IsLoopback(via.Hostname()) {
				return nil, nil
			}
			return via, nil
		}
	}
	connect := func(ctx context.Context, _, address string) (net.Conn, error) { return from.Plain(ctx, address) }
	// messages are rare
	return &http.Transport{Proxy: choose, DialContext: connect, OnProxyConnectResponse: checkTunnel, DisableKeepAlives: true}
}

// proxyOf returns the proxy through which a transport sends a request, or nil.
func proxyOf(transport http.RoundTripper, req *http.Request) *url.URL {
	if t, ok := transport.(*http.Transport); ok && t.Proxy != nil {
		via, _ := t.Proxy(req) // the request fails with the same error
		return via
	}
	return nil
}

// checkTunnel returns a *failure unless the proxy has accepted a CONNECT request.
func checkTunnel(_ context.Context, via *url.URL, _ *http.Request, resp *http.Response) error {
	if resp.StatusCode == http.StatusOK {
		return nil
	}
	return proxyFailure(via, resp.StatusCode)
}

// proxyFailure describes an error response of a proxy in the words of package httpapi/dial/proxy. It omits the
// webhook's host.
func proxyFailure(via *url.URL, status int) *failure {
	var why, remedy string
	switch {
	case status == http.StatusProxyAuthRequired && via.User == nil:
		why = "it requires a user name and password"
		remedy = "add them to the proxy's URL in network.proxy or the environment"
	case status == http.StatusProxyAuthRequired, status == http.StatusUnauthorized:
		why = "it rejected the user name or password"
		remedy = "correct the proxy's URL in network.proxy or the environment"
	case status == http.StatusForbidden, status == http.StatusMethodNotAllowed:
		why = "it does not allow the webhook's host"
		remedy = "ask the proxy's operator to allow that host"
	default:
		return &failure{cause: fmt.Sprintf("proxy %s cannot connect to the webhook's host (HTTP %d)", via.Host, status)}
	}
	return &failure{cause: fmt.Sprintf("proxy %s denied the connection: %s (HTTP %d); %s", via.Host, why, status, remedy), permanent: true}
}

// forwardedFailure describes an error response to an unencrypted request through a proxy. Either the proxy
// or the webhook may have sent it. f is its description as a response of the webhook.
func forwardedFailure(via *url.URL, resp *http.Response, f *failure) *failure {
	switch code := resp.StatusCode; {
	case code == http.StatusProxyAuthRequired, resp.Header.Get("X-Squid-Error") != "":
		return proxyFailure(via, code)
	case code == http.StatusForbidden:
		f.cause = fmt.Sprintf("proxy %s or the webhook responded with 403 Forbidden; check that the proxy allows the webhook's host", via.Host)
	}
	return f
}
