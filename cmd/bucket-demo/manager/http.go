package manager

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// Errors of a Client.
var (
	// ErrUnreachable is returned when a request gets no response.
	ErrUnreachable = errors.New("cannot reach the process manager")
	// ErrNotManager is returned when the response comes from another kind of server.
	ErrNotManager = errors.New("the server is not a process manager")
)

// processList is the wire format of a list of processes.
type processList struct {
	Processes []Process `json:"processes"`
}

// Handler returns the HTTP API that the package comment describes. Followed logs end when the
// server's context is canceled. Cancel it after Close, so that they include the final output of
// the processes.
func (m *Manager) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /processes", jsonHandler(func(string) (any, error) { return processList{m.List()}, nil }))
	mux.HandleFunc("GET /processes/{name}", jsonHandler(func(name string) (any, error) {
		p, err := m.find(name)
		if err != nil {
			return nil, err
		}
		return p.snapshot(), nil
	}))
	for _, change := range []string{Start, Stop, Restart, Kill} {
		mux.HandleFunc("POST /processes/{name}/"+change, jsonHandler(func(name string) (any, error) {
			list, err := m.Change(change, name)
			return processList{list}, err
		}))
	}
	for _, stream := range []string{"stdout", "stderr", bothStreams} {
		mux.HandleFunc("GET /processes/{name}/"+stream, func(w http.ResponseWriter, r *http.Request) { m.serveLog(w, r, stream) })
	}
	return mux
}

// jsonHandler calls f with the name in the path and responds with the result as JSON.
func jsonHandler(f func(name string) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		document, err := f(r.PathValue("name"))
		if err != nil {
			httpapi.WriteProblem(w, r, err)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(document) // fails only if the client has disconnected
	}
}

// serveLog sends the retained output. With follow, it then streams new output until the request's
// context is canceled.
func (m *Manager) serveLog(w http.ResponseWriter, r *http.Request, stream string) {
	p, err := m.find(r.PathValue("name"))
	if err != nil {
		httpapi.WriteProblem(w, r, err)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	follow, _ := strconv.ParseBool(r.URL.Query().Get("follow"))
	for next := 0; ; {
		text, after, more := p.log.since(next, stream)
		next = after
		if _, err := io.WriteString(w, text); err != nil || !follow {
			return
		}
		if err := http.NewResponseController(w).Flush(); err != nil {
			return
		}
		select {
		case <-more:
		case <-r.Context().Done():
			follow = false // send the remaining lines, then return
		}
	}
}

// Client calls [Manager.Handler] in another process. Each method blocks until the response arrives
// or its context is canceled.
//
// Errors: *[httpapi.Problem] if the manager rejects the request, [ErrUnreachable] and
// [ErrNotManager].
type Client struct {
	base string // scheme and host, without a trailing slash
}

// NewClient returns a client for the manager at addr, which is host:port or http://host:port. It
// does not connect.
func NewClient(addr string) (*Client, error) {
	if !strings.Contains(addr, "://") {
		addr = "http://" + addr
	}
	u, err := url.Parse(addr)
	if err != nil || u.Scheme != "http" || u.Hostname() == "" || strings.Trim(u.Path, "/") != "" {
		return nil, fmt.Errorf("invalid process manager address %q: want http://host:port", addr)
	}
	return &Client{"http://" + u.Host}, nil
}

// List returns all processes in start order.
func (c *Client) List(ctx context.Context) ([]Process, error) {
	return c.processes(ctx, http.MethodGet, "/processes")
}

// Change calls [Manager.Change].
func (c *Client) Change(ctx context.Context, change, name string) ([]Process, error) {
	return c.processes(ctx, http.MethodPost, "/processes/"+url.PathEscape(name)+"/"+change)
}

// Log returns the output of a process. stream is "stdout", "stderr", or "log" for both. With
// follow, the reader streams new lines until the manager closes, ctx is canceled, or the caller
// closes the reader.
func (c *Client) Log(ctx context.Context, name, stream string, follow bool) (io.ReadCloser, error) {
	return c.do(ctx, http.MethodGet, fmt.Sprintf("/processes/%s/%s?follow=%t", url.PathEscape(name), stream, follow))
}

// Post calls a route that the server offers beside [Manager.Handler], and decodes its JSON response into result.
func (c *Client) Post(ctx context.Context, path string, result any) error {
	return c.decode(ctx, http.MethodPost, path, result)
}

func (c *Client) processes(ctx context.Context, method, path string) ([]Process, error) {
	var list processList
	if err := c.decode(ctx, method, path, &list); err != nil {
		return nil, err
	}
	return list.Processes, nil
}

func (c *Client) decode(ctx context.Context, method, path string, result any) error {
	body, err := c.do(ctx, method, path)
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }()
	if err := json.NewDecoder(body).Decode(result); err != nil {
		return fmt.Errorf("%s%s: %w: %w", c.base, path, ErrNotManager, err)
	}
	return nil
}

// do sends one request. The caller must close the returned body.
func (c *Client) do(ctx context.Context, method, path string) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, method, c.base+path, nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil && ctx.Err() == nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	if err != nil {
		return nil, err
	}
	if resp.StatusCode == http.StatusOK {
		return resp.Body, nil
	}
	defer func() { _ = resp.Body.Close() }()
	var p httpapi.Problem
	if err := json.NewDecoder(resp.Body).Decode(&p); err != nil || p.Code == "" {
		return nil, fmt.Errorf("%s%s: %w: status %s", c.base, path, ErrNotManager, resp.Status)
	}
	return nil, &p
}
