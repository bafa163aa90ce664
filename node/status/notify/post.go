package notify

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unicode"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/proxy"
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

// Try posts a message without events to a webhook, once. proxy is the setting network.proxy. It returns
// the start of the response body, also with an error, because some services report errors only there.
// Neither result contains a part of the URL.
func Try(ctx context.Context, hook config.Webhook, node, proxy string) (response string, err error) {
	return tryFrom(ctx, nil, hook, node, proxy)
}

// tryFrom is Try on a given machine.
func tryFrom(ctx context.Context, from *dial.Machine, hook config.Webhook, node, proxy string) (response string, err error) {
	m := Message{Node: node, Time: time.Now(), Events: []Event{}}
	if f := post(ctx, newTransport(from, proxy), hook, m, &response); f != nil {
		return response, f
	}
	return response, nil
}

// post makes one attempt, with a text that it derives from the events of m. It stores an excerpt of the
// body in response unless that is nil. It follows no redirect, because the message would reach an
// address that the operator did not choose.
func post(ctx context.Context, transport http.RoundTripper, hook config.Webhook, m Message, response *string) *failure {
	m.Time = m.Time.UTC().Truncate(time.Second)
	ctx, cancel := context.WithTimeout(ctx, postTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, string(hook.URL), nil)
	if err != nil {
		return &failure{cause: "the URL is invalid", permanent: true}
	}
	configured := *req.URL
	body, err := encode(req, hook, m)
	if err != nil {
		return &failure{cause: "the message cannot be encoded: " + err.Error(), permanent: true}
	}
	req.Body = io.NopCloser(bytes.NewReader(body))
	req.ContentLength = int64(len(body))
	client := http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	resp, err := client.Do(req)
	if err != nil {
		return connectionFailure(err)
	}
	defer func() { _ = resp.Body.Close() }() // the status has arrived
	via := proxyOf(transport, req)
	f := responseFailure(resp)
	if response != nil {
		*response = excerpt(resp.Body, &configured, via)
	}
	if f != nil && via != nil && req.URL.Scheme == "http" {
		return forwardedFailure(via, resp, f)
	}
	return f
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
	if f, ok := errors.AsType[*failure](err); ok { // from checkTunnel
		return f
	}
	cause, permanent := "the connection failed, or the response is not HTTP", false
	_, unresolved := errors.AsType[*net.DNSError](err)
	_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	errno, isSystem := errors.AsType[syscall.Errno](err)
	switch {
	case errors.Is(err, proxy.ErrSetting): // the wrapped error names only the variable
		cause = errors.Unwrap(err).Error()
		permanent = true
	case unresolved:
		cause = "the host name cannot be resolved"
	case unverified:
		cause = "its TLS certificate is expired, is for another host, or has an issuer that this machine does not trust"
		permanent = true
	case errors.Is(err, http.ErrSchemeMismatch):
		cause = "the URL has https://, but the server does not use TLS"
		permanent = true
	case errors.Is(err, context.DeadlineExceeded):
		cause = fmt.Sprintf("there was no response within %s", postTimeout)
	case isSystem:
		cause = dial.ErrnoText(errno)
	case errors.Is(err, io.EOF):
		cause = "the connection was closed without a response"
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "proxyconnect" {
		cause = "the proxy is unreachable (" + cause + ")"
	}
	return &failure{cause: cause, permanent: permanent}
}

const (
	// maxResponseBytes is how much of a response body is read, and maxExcerptRunes how much is shown.
	maxResponseBytes, maxExcerptRunes = 64 << 10, 500
	// minEmbeddedBytes is the length from which a part of a URL is hidden even inside a longer word.
	minEmbeddedBytes = 6
	hidden           = "(hidden)"
)

// excerpt returns the start of a response body on one line, without any part of the given URLs. It
// returns "" if the body has nothing else. A URL may be nil.
func excerpt(body io.Reader, secrets ...*url.URL) string {
	raw, _ := io.ReadAll(io.LimitReader(body, maxResponseBytes)) // a broken body is shown as far as it arrived
	pattern := secretPattern(secrets)
	text := strings.ToValidUTF8(string(raw), "?")
	if !strings.ContainsFunc(pattern.ReplaceAllString(text, ""), func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }) {
		return ""
	}
	runes := []rune(strings.Join(strings.Fields(pattern.ReplaceAllString(text, hidden)), " "))
	if len(runes) > maxExcerptRunes {
		return string(runes[:maxExcerptRunes]) + "…"
	}
	return string(runes)
}

// secretPattern matches the parts of URLs, as they are and percent-encoded.
func secretPattern(urls []*url.URL) *regexp.Regexp {
	var parts []string
	for _, u := range urls {
		if u != nil {
			for _, part := range partsOf(u) {
				parts = append(parts, part, url.QueryEscape(part), url.PathEscape(part))
			}
		}
	}
	parts = slices.DeleteFunc(parts, func(part string) bool { return part == "" })
	slices.SortFunc(parts, func(a, b string) int { return cmp.Compare(len(b), len(a)) }) // the first alternative wins
	for i, part := range parts {
		parts[i] = regexp.QuoteMeta(strings.ToValidUTF8(part, "?"))
		if len(part) < minEmbeddedBytes {
			parts[i] = `(?:\b|%2F|%3D)` + parts[i] + `\b`
		}
	}
	return regexp.MustCompile("(?i)" + strings.Join(parts, "|"))
}

// partsOf returns the parts of a URL that may be secret.
func partsOf(u *url.URL) []string {
	parts := slices.Concat([]string{u.Hostname()}, strings.Split(u.Path, "/"), strings.Split(u.EscapedPath(), "/"))
	for pair := range strings.SplitSeq(u.RawQuery, "&") {
		value := pair[strings.IndexByte(pair, '=')+1:]
		decoded, _ := url.QueryUnescape(value) // empty if the value is malformed
		parts = append(parts, value, decoded)
	}
	if u.User != nil {
		password, _ := u.User.Password()
		parts = append(parts, u.User.Username(), password, base64.StdEncoding.EncodeToString([]byte(u.User.Username()+":"+password)))
	}
	return parts
}
