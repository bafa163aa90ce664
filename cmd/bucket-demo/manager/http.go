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
	// ErrNobody is returned when nobody answers at the address.
	ErrUnreachable = errors.New("nobody answers")
	// ErrForeign is returned when somebody else answers there.
	ErrNotManager = errors.New("this is not the answer of a process manager")
)

// processList is the form of a list of processes on the wire.
type processList struct {
	Processes []Process `json:"processes"`
}

// Handler returns the API of the manager, which package manager's comment draws.
// Followed logs end with the context of the server: end it after Close, and they
// have the last words of the processes.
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

// answer serves the document that f returns for the name in the path.
func jsonHandler(f func(name string) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		document, err := f(r.PathValue("name"))
		if err != nil {
			httpapi.WriteProblem(w, r, err)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(document) // the client may be gone: nobody to tell
	}
}

// serveLog sends what there is and, to who follows, what comes until the request's
// context ends.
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
			follow = false // one more look
		}
	}
}

// Client speaks to the [Manager.Handler] of another process. Every method waits for
// the answer, and ends with its context.
//
// Errors: a refusal is an *[httpapi.Problem]; ErrNobody when nobody answers at the
// address, and ErrForeign when somebody else does.
type Client struct {
	base string // scheme and host, no slash at the end
}

// NewClient returns a client of the manager at addr, which is host:port or
// http://host:port. It connects to nothing yet.
func NewClient(addr string) (*Client, error) {
	if !strings.Contains(addr, "://") {
		addr = "http://" + addr
	}
	u, err := url.Parse(addr)
	if err != nil || u.Scheme != "http" || u.Hostname() == "" || strings.Trim(u.Path, "/") != "" {
		return nil, fmt.Errorf("address of the process manager: %q: want http://host:port", addr)
	}
	return &Client{"http://" + u.Host}, nil
}

// List returns all processes, in the order in which they are started.
func (c *Client) List(ctx context.Context) ([]Process, error) {
	return c.processes(ctx, http.MethodGet, "/processes")
}

// Change does what [Manager.Change] does.
func (c *Client) Change(ctx context.Context, change, name string) ([]Process, error) {
	return c.processes(ctx, http.MethodPost, "/processes/"+url.PathEscape(name)+"/"+change)
}

// Log returns what a process printed to "stdout", "stderr", or, for "log", to both.
// With follow it goes on, line by line, until the manager closes, the context
// ends, or the caller closes it.
func (c *Client) Log(ctx context.Context, name, stream string, follow bool) (io.ReadCloser, error) {
	return c.do(ctx, http.MethodGet, fmt.Sprintf("/processes/%s/%s?follow=%t", url.PathEscape(name), stream, follow))
}

func (c *Client) processes(ctx context.Context, method, path string) ([]Process, error) {
	body, err := c.do(ctx, method, path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = body.Close() }()
	var list processList
	if err := json.NewDecoder(body).Decode(&list); err != nil {
		return nil, fmt.Errorf("%s%s: %w: %w", c.base, path, ErrNotManager, err)
	}
	return list.Processes, nil
}

// do sends one request. The caller closes what it returns.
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
