package admin

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// View renders the sentences of one node for a reader at this node. Its methods modify their arguments.
type View interface {
	httpapi.Renderer
	Status(*httpapi.Status)
	Problems([]httpapi.ListedProblem)
	Spools([]httpapi.Spool)
	Queues([]httpapi.Queue)
}

// proxyByNode wraps a handler so that a request with ?node=NAME is proxied to the named node. The
// proxied request uses this node's identity, so the caller's right and the origin must be checked
// on this node.
func proxyByNode(serve Handler) Handler {
	return func(w http.ResponseWriter, r *Request) error {
		q, err := r.Query()
		if err != nil {
			return err
		}
		if !q.Has("node") {
			return serve(w, r)
		}
		if q.Has("all") {
			return BadQuery("all and node cannot be combined")
		}
		if err := r.Authorize(httpapi.RightRead, ""); err != nil { // a probe of this node needs no right
			return err
		}
		node := q.Get("node")
		c, err := r.clientFor(node)
		if err != nil {
			return err
		}
		q.Del("node")
		r.setQuery(q)
		if c == nil {
			return serve(w, r)
		}
		if !r.isRead() {
			if err := r.bufferBody(); err != nil {
				return err
			}
			r.ChangeLog().Info("request forwarded", "path", r.URL.Path, "node", node)
		}
		r.proxiedTo = c
		err = c.Proxy(w, r.Request, node)
		if p, rejected := errors.AsType[*httpapi.Problem](err); rejected {
			p.Render(r.cfg.ViewOf(node))
		}
		return err
	}
}

// clientFor returns a client for the node with a name or id, or nil for this node. See [Config.At].
func (r *Request) clientFor(node string) (*httpapi.Client, error) {
	if r.cfg.At == nil {
		return nil, httpapi.Problemf(httpapi.ErrNotFound, "this node cannot forward requests to other nodes")
	}
	return r.cfg.At(r.Context(), node, !r.isRead())
}

// presentations adapts the responses that another node has made for this node, not for the caller. That node has used
// its own names and remedies, and has checked only the rights of this node. The keys are [Route.Pattern].
var presentations = map[string]func(Handler) Handler{
	"GET /v1/status": present("status", func(_ *Request, v View, st *httpapi.Status) { v.Status(st) }),
	"GET /v1/problems": present("list of problems", func(_ *Request, v View, list *httpapi.ProblemList) {
		v.Problems(list.Problems)
	}),
	"GET /v1/spools": present("list of outboxes and inboxes", presentSpools),
	"GET /v1/queues": present("list of queues", func(_ *Request, v View, list *httpapi.QueueList) {
		v.Queues(list.Queues)
	}),
	"GET /v1/dead":         hideOutput,
	"POST /v1/dead/retry":  present(changeResult, presentDeadChanged),
	"POST /v1/dead/remove": present(changeResult, presentDeadChanged),

	"GET /v1/jobs":           hideLastOutput,
	"GET /v1/failed":         hideOutput,
	"POST /v1/failed/retry":  present(changeResult, presentDeadChanged),
	"POST /v1/failed/remove": present(changeResult, presentDeadChanged),
}

const changeResult = "result of the change, which may have taken effect"

// present returns a wrapper that passes another node's response through adapt. subject names the response in an error.
func present[T any](subject string, adapt func(*Request, View, *T)) func(Handler) Handler {
	return func(serve Handler) Handler {
		return func(w http.ResponseWriter, r *Request) error {
			node := r.URL.Query().Get("node")
			if node == "" {
				return serve(w, r)
			}
			return rewrite(w, r, serve, subject, func(response *T) error {
				if r.proxiedTo != nil {
					adapt(r, r.cfg.ViewOf(node), response)
				}
				return nil
			})
		}
	}
}

func presentDeadChanged(_ *Request, v View, done *httpapi.DeadChanged) { done.Render(v) }

// presentSpools also removes the output of commands, unless the caller is an operator.
func presentSpools(r *Request, v View, list *httpapi.Spools) {
	v.Spools(list.Spools)
	if r.Authorize(httpapi.RightOperate, "") == nil {
		return
	}
	for _, s := range list.Spools {
		if s.Each != nil {
			s.Each.Failed.LastLine = ""
		}
	}
}

// hideOutput removes the output of commands from the DeadList of any node, unless the caller is an operator.
func hideOutput(serve Handler) Handler {
	return func(w http.ResponseWriter, r *Request) error {
		if r.Authorize(httpapi.RightOperate, "") == nil {
			return serve(w, r)
		}
		return rewrite(w, r, serve, "list of dead letters", func(list *httpapi.DeadList) error {
			for i, d := range list.Dead {
				list.Dead[i] = d.WithoutOutput()
			}
			return nil
		})
	}
}

// hideLastOutput is like hideOutput for the JobList of any node.
func hideLastOutput(serve Handler) Handler {
	return func(w http.ResponseWriter, r *Request) error {
		if r.Authorize(httpapi.RightOperate, "") == nil {
			return serve(w, r)
		}
		return rewrite(w, r, serve, "list of jobs", func(list *httpapi.JobList) error {
			for i := range list.Running {
				list.Running[i].LastOutput = ""
			}
			return nil
		})
	}
}

// rewrite serves a request, and passes the successful response through change. subject names the response in an error.
func rewrite[T any](w http.ResponseWriter, r *Request, serve Handler, subject string, change func(*T) error) error {
	r.Request = r.Clone(r.Context())
	r.Header.Del("Accept-Encoding")
	if r.Method == http.MethodHead {
		r.Method = http.MethodGet
	}
	full := &bufferedResponse{header: http.Header{}}
	if err := serve(full, r); err != nil {
		return err
	}
	var response T
	err := httpapi.DecodeFrom(r.proxiedTo, full.body.Bytes(), &response)
	if errors.Is(err, httpapi.ErrResponseTooLarge) {
		return httpapi.Problemf(httpapi.ErrUnavailable, "cannot read the %s: %v; run the command on the site", subject, err)
	}
	if err != nil {
		return fmt.Errorf("%w: incomplete %s", httpapi.ErrUnavailable, subject)
	}
	if err := change(&response); err != nil {
		return err
	}
	return WriteJSON(w, response)
}

// bufferedResponse collects the body of a successful response.
type bufferedResponse struct {
	header http.Header
	body   bytes.Buffer
}

func (b *bufferedResponse) Header() http.Header { return b.header }

func (b *bufferedResponse) Write(p []byte) (int, error) { return b.body.Write(p) }

func (b *bufferedResponse) WriteHeader(int) {}
