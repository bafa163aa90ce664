package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"time"
)

const (
	clientDialTimeout = 3 * time.Second
	responseTimeout   = 30 * time.Second // in addition to any wait that the request specifies
	// continueTimeout is how long a snapshot upload waits for 100 Continue. The node may have to find
	// its leader first.
	continueTimeout = 10 * time.Second
	// bulkTimeout is the additional timeout for a bulk change. It allows about a million renames on
	// a slow disk.
	bulkTimeout = time.Hour
	// maxResponseBytes limits the size of a response in bytes. A table of 100,000 collectors takes a
	// fifth of it.
	maxResponseBytes = 64 << 20
)

// Client calls the admin API of one node. Its methods are safe for concurrent use and block until
// the response arrives or the context ends.
//
// Errors: a rejected request returns a *[Problem], which errors.Is matches with its sentinel
// (ErrNotFound, ErrStaticNetwork, …). No response is ErrNoNode. A response that does not come from
// this API is ErrForeign, or a *Problem with the code "http". After ErrNoNode, ErrNoLeader,
// ErrNoQuorum or a context that ended during the call, the change may or may not have been made.
// The request may be retried.
type Client struct {
	base   string // scheme and host, without a trailing slash
	http   *http.Client
	access Access
}

// DefaultPort is the default port of a node's admin API.
const DefaultPort = "10088"

// NewClient returns a client for the node at addr, without connecting. addr is host:port, a bare
// host, which implies DefaultPort, or a URL such as http://host:port, whose default port is 80.
func NewClient(addr string) (*Client, error) { return NewClientWith(Access{}, addr) }

// NewClientWith is like NewClient, for a node that may require authentication. If access.Secure is
// set, an address without a scheme uses https.
func NewClientWith(access Access, addr string) (*Client, error) {
	if !strings.Contains(addr, "://") {
		scheme := "http://"
		if access.Secure != nil {
			scheme = "https://"
		}
		addr = scheme + withPort(addr)
	}
	u, err := url.Parse(addr)
	if err != nil {
		return nil, fmt.Errorf("invalid node address: %w", err)
	}
	if u.Scheme != "http" && (u.Scheme != "https" || access.Secure == nil) || u.Hostname() == "" || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.User != nil {
		return nil, fmt.Errorf("invalid node address %q: want http://host:port", addr)
	}
	transport := NewTransport(DialConfig{Timeout: clientDialTimeout, Stall: responseTimeout, MaxIdle: 8, Expect: continueTimeout, Access: access})
	transport.DisableCompression = false // tables compress well
	return &Client{u.Scheme + "://" + u.Host, &http.Client{
		Transport:     transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}, access}, nil
}

// withPort adds DefaultPort to a host without a port. A bare IPv6 address needs no brackets.
func withPort(addr string) string {
	if _, err := netip.ParseAddr(strings.Trim(addr, "[]")); err == nil {
		return net.JoinHostPort(strings.Trim(addr, "[]"), DefaultPort)
	}
	if addr == "" || strings.ContainsAny(addr, ":/") {
		return addr
	}
	return net.JoinHostPort(addr, DefaultPort)
}

// Addr returns the node's address in the form scheme://host:port.
func (c *Client) Addr() string { return c.base }

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Status returns the node's identity and state.
func (c *Client) Status(ctx context.Context) (Status, error) {
	return get[Status](ctx, c, "/v1/status")
}

// Reload makes the node reread its configuration. An invalid configuration changes nothing and
// returns a *[Problem] that lists the errors.
func (c *Client) Reload(ctx context.Context) (Reloaded, error) {
	var out Reloaded
	return out, c.call(ctx, http.MethodPost, "/v1/reload", nil, &out, 0)
}

// Spools returns the state of the node's outboxes and inboxes.
func (c *Client) Spools(ctx context.Context) (Spools, error) {
	return get[Spools](ctx, c, "/v1/spools")
}

// Clusters returns the node's copy of the table. If wait is 0, it returns immediately. Otherwise it
// returns when the table's index exceeds index or wait has passed. The node caps wait at [MaxWait]
// and adds up to a sixteenth as jitter.
//
// If the node's index is below the requested one, the node responds after 2 s. Either the node is
// behind, or the table was rolled back by a recovery or by another network at this address. The
// caller should keep the newer table and ask another node. Once it has confirmed a rollback, it
// should accept the older table and continue from that index.
//
// Clusters returns ErrBusy if too many requests are already waiting. Ask another node or retry
// later.
func (c *Client) Clusters(ctx context.Context, index uint64, wait time.Duration) (Clusters, error) {
	path := "/v1/clusters"
	if wait > 0 {
		path = fmt.Sprintf("%s?index=%d&wait=%s", path, index, wait)
	}
	var out Clusters
	return out, c.call(ctx, http.MethodGet, path, nil, &out, wait)
}

// Cluster returns the named cluster, or ErrNotFound.
func (c *Client) Cluster(ctx context.Context, name string) (Cluster, error) {
	return get[Cluster](ctx, c, "/v1/clusters/"+url.PathEscape(name))
}

// get fetches one JSON document.
func get[T any](ctx context.Context, c *Client, path string) (T, error) {
	var out T
	err := c.call(ctx, http.MethodGet, path, nil, &out, 0)
	return out, err
}

// post requests a bulk change, with the longer timeout bulkTimeout.
func post[T any](ctx context.Context, c *Client, path string, in any) (T, error) {
	var out T
	err := c.call(ctx, http.MethodPost, path, in, &out, bulkTimeout)
	return out, err
}

// change sends a request with the optional body in, and ignores the body of a successful response.
func (c *Client) change(ctx context.Context, method, path string, in any) error {
	return c.call(ctx, method, path, in, nil, 0)
}

// call sends one request and decodes a 2xx response into out, unless out is nil.
func (c *Client) call(ctx context.Context, method, path string, in, out any, wait time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, wait+responseTimeout)
	defer cancel()
	var body io.Reader
	if in != nil {
		b, err := json.Marshal(in)
		if err != nil {
			return fmt.Errorf("encode request: %w", err)
		}
		body = bytes.NewReader(b)
	}
	resp, err := c.do(ctx, method, path, body, "application/json")
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	var read bytes.Buffer
	if err := copyBounded(&read, resp.Body, maxResponseBytes); err != nil {
		return fmt.Errorf("%s %s at %s: read response: %w", method, path, c.base, err)
	}
	data := read.Bytes()
	if resp.StatusCode == http.StatusInternalServerError && len(data) == 0 {
		return fmt.Errorf("%s %s at %s: %w", method, path, c.base, errEmpty500)
	}
	if resp.StatusCode/100 != 2 {
		return ReadProblem(resp.StatusCode, resp.Header, data)
	}
	if index, err := strconv.ParseUint(resp.Header.Get(headerIndex), 10, 64); err == nil && method != http.MethodGet {
		TellIndex(ctx, index)
	}
	if out == nil {
		return nil
	}
	if err := json.Unmarshal(data, out); err != nil {
		return fmt.Errorf("%s %s at %s: %w: %w", method, path, c.base, ErrForeign, err)
	}
	return nil
}

// do sends one request with an optional body of type typ. The caller closes the response body.
func (c *Client) do(ctx context.Context, method, path string, body io.Reader, typ string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, c.base+path, body)
	if err != nil {
		return nil, err
	}
	switch {
	case body != nil && typ == typeSnapshot:
		req.Header.Set("Content-Type", typ)
		req.Header.Set("Expect", "100-continue") // avoids sending the body of a rejected request
	case body != nil:
		req.Header.Set("Content-Type", typ)
	}
	markForwarded(req)
	c.access.Authorize(req)
	resp, err := c.http.Do(req)
	if err != nil {
		// The url.Error around it would repeat the method and the address.
		if u, ok := errors.AsType[*url.Error](err); ok {
			err = u.Err
		}
		if ctx.Err() != nil {
			return nil, &requestError{addr: c.base, cause: err}
		}
		return nil, &requestError{addr: c.base, cause: err, unreachable: true}
	}
	return resp, nil
}

// errResponseTooLarge is returned when a response exceeds its size limit.
var errResponseTooLarge = errors.New("the response is too large")

// copyBounded copies r to w. It returns errResponseTooLarge if r has more than limit bytes.
func copyBounded(w io.Writer, r io.Reader, limit int64) error {
	n, err := io.Copy(w, io.LimitReader(r, limit+1))
	if err == nil && n > limit {
		err = errResponseTooLarge
	}
	return err
}
