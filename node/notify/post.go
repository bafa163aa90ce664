package notify

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
)

// postTimeout limits one attempt. It allows for a TLS handshake on a satellite link.
const postTimeout = 30 * time.Second

// failure is a failed attempt. It contains no part of the webhook's URL.
type failure struct {
	cause      string
	permanent  bool          // a retry is unlikely to succeed before an operator acts
	retryAfter time.Duration // as the webhook requested; 0 if it did not
}

// Error returns the cause.
func (f *failure) Error() string { return f.cause }

// newTransport returns the transport for webhooks. proxy is the setting network.proxy. Without a URL
// there, the usual environment variables apply.
func newTransport(proxy string) http.RoundTripper {
	choose := http.ProxyFromEnvironment
	if via, err := url.Parse(proxy); err == nil && via.Host != "" {
		choose = func(r *http.Request) (*url.URL, error) {
			if config.IsLoopback(r.URL.Hostname()) && !config.IsLoopback(via.Hostname()) {
				return nil, nil
			}
			return via, nil
		}
	}
	return &http.Transport{Proxy: choose, DisableKeepAlives: true} // messages are rare
}

// SendTest posts a message without events to a webhook, once. proxy is the setting network.proxy.
// The error contains no part of the URL.
func SendTest(ctx context.Context, hook config.Webhook, node, proxy string) error {
	m := Message{Text: heading(node) + "this is a test. Notifications reach this webhook.", Node: node, Time: time.Now(), Events: []Event{}}
	if f := post(ctx, newTransport(proxy), hook, m); f != nil {
		return f
	}
	return nil
}

// post makes one attempt. It follows no redirect, because the body would reach an address that the
// operator did not choose.
func post(ctx context.Context, transport http.RoundTripper, hook config.Webhook, m Message) *failure {
	m.Time = m.Time.UTC().Truncate(time.Second)
	if hook.TextOnly {
		m = Message{Text: m.Text}
	}
	body, err := json.Marshal(m)
	if err != nil {
		return &failure{cause: "the message cannot be encoded: " + err.Error(), permanent: true}
	}
	ctx, cancel := context.WithTimeout(ctx, postTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, string(hook.URL), bytes.NewReader(body))
	if err != nil {
		return &failure{cause: "the URL is invalid", permanent: true}
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("User-Agent", "bucket-relay")
	client := http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	resp, err := client.Do(req)
	if err != nil {
		return connectionFailure(err)
	}
	_ = resp.Body.Close() // only the status matters
	return responseFailure(resp)
}

// responseFailure returns nil for a successful response.
func responseFailure(resp *http.Response) *failure {
	code := resp.StatusCode
	if code/100 == 2 {
		return nil
	}
	f := &failure{
		cause:     fmt.Sprintf("it responded with %d %s", code, http.StatusText(code)),
		permanent: code < 500 && code != http.StatusRequestTimeout && code != http.StatusTooManyRequests,
	}
	header := resp.Header.Get("Retry-After")
	if seconds, err := strconv.ParseUint(header, 10, 31); err == nil {
		f.retryAfter = time.Duration(seconds) * time.Second
	} else if at, err := http.ParseTime(header); err == nil {
		f.retryAfter = time.Until(at)
	}
	return f
}

// connectionFailure describes an error without its text, which may include the URL or its host.
func connectionFailure(err error) *failure {
	cause, permanent := "the connection failed, or the response is not HTTP", false
	_, unresolved := errors.AsType[*net.DNSError](err)
	_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	errno, isSystem := errors.AsType[syscall.Errno](err)
	switch {
	case unresolved:
		cause = "the host name cannot be resolved"
	case unverified:
		cause, permanent = "its TLS certificate is expired, is for another host, or has an issuer that this machine does not trust", true
	case errors.Is(err, http.ErrSchemeMismatch):
		cause, permanent = "the URL has https://, but the server does not use TLS", true
	case errors.Is(err, context.DeadlineExceeded):
		cause = fmt.Sprintf("there was no response within %s", postTimeout)
	case isSystem:
		cause = errno.Error()
	case errors.Is(err, io.EOF):
		cause = "the connection was closed without a response"
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "proxyconnect" {
		cause = "the proxy is unreachable (" + cause + ")"
	}
	return &failure{cause: cause, permanent: permanent}
}
