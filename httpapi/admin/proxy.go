package admin

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// proxyByNode wraps a handler so that a request with ?node=NAME is proxied to the named node. The
// proxied request uses this node's identity, so the caller's right and the origin must be checked
// on this node.
func (s *server) proxyByNode(serve Handler) Handler {
	return func(w http.ResponseWriter, r *Request) error {
		q, err := r.Query()
		if err != nil {
			return err
		}
		if !q.Has("node") {
			return serve(w, r)
		}
		node := q.Get("node")
		if s.cfg.At == nil {
			return httpapi.Problemf(httpapi.ErrNotFound, "this node cannot forward requests to other nodes")
		}
		c, err := s.cfg.At(r.Context(), node, r.Method == http.MethodPost)
		if err != nil {
			return err
		}
		q.Del("node")
		u := *r.URL
		u.RawQuery = q.Encode()
		r.Request = new(*r.Request)
		r.URL = &u
		if c == nil {
			return serve(w, r)
		}
		if r.Method == http.MethodPost {
			r.ChangeLog().Info("request forwarded", "path", u.Path, "node", node)
		}
		r.proxiedTo = c
		err = c.Proxy(w, r.Request, node)
		if p, rejected := errors.AsType[*httpapi.Problem](err); rejected {
			p.Render(s.cfg.RendererOf(node))
		}
		return err
	}
}

// hideOutput removes the output of commands from a DeadList unless the caller has RightOperate.
// It filters the finished response, because the list may come from another node through ?node. That
// node sees only the rights of the proxying member, not the caller's rights, and so includes the
// output.
func hideOutput(serve Handler) Handler {
	return func(w http.ResponseWriter, r *Request) error {
		if r.Authorize(httpapi.RightOperate, "") == nil {
			return serve(w, r)
		}
		full := &bufferedResponse{header: http.Header{}}
		if err := serve(full, r); err != nil {
			return err
		}
		var list httpapi.DeadList
		if err := full.decode(r, &list, "list of dead letters"); err != nil {
			return err
		}
		for i, d := range list.Dead {
			list.Dead[i] = d.WithoutOutput()
		}
		return WriteJSON(w, list)
	}
}

// nameQueues passes a QueueList from another node through Config.NameQueues, because a site may not know the name
// of a collector that has left the table.
func (s *server) nameQueues(serve Handler) Handler {
	return func(w http.ResponseWriter, r *Request) error {
		node := r.URL.Query().Get("node")
		if node == "" {
			return serve(w, r)
		}
		full := &bufferedResponse{header: http.Header{}}
		if err := serve(full, r); err != nil {
			return err
		}
		var list httpapi.QueueList
		if err := full.decode(r, &list, "list of queues"); err != nil {
			return err
		}
		s.cfg.NameQueues(node, list.Queues)
		return WriteJSON(w, list)
	}
}

// renderDeadErrors renders the error messages in a DeadChanged from another node.
func (s *server) renderDeadErrors(serve Handler) Handler {
	return func(w http.ResponseWriter, r *Request) error {
		node := r.URL.Query().Get("node")
		if node == "" {
			return serve(w, r)
		}
		full := &bufferedResponse{header: http.Header{}}
		if err := serve(full, r); err != nil {
			return err
		}
		var done httpapi.DeadChanged
		if err := full.decode(r, &done, "result of the change, which may have taken effect"); err != nil {
			return err
		}
		done.Render(s.cfg.RendererOf(node))
		return WriteJSON(w, done)
	}
}

// bufferedResponse collects the body of a successful response.
type bufferedResponse struct {
	header http.Header
	body   bytes.Buffer
}

// decode decodes the response to r. The argument "subject" names the response in an error.
func (b *bufferedResponse) decode(r *Request, into any, subject string) error {
	err := httpapi.DecodeFrom(r.proxiedTo, b.body.Bytes(), into)
	if errors.Is(err, httpapi.ErrResponseTooLarge) {
		return httpapi.Problemf(httpapi.ErrUnavailable, "cannot read the %s: %v; run the command on the site", subject, err)
	}
	if err != nil {
		return fmt.Errorf("%w: incomplete %s", httpapi.ErrUnavailable, subject)
	}
	return nil
}

func (b *bufferedResponse) Header() http.Header { return b.header }

func (b *bufferedResponse) Write(p []byte) (int, error) { return b.body.Write(p) }

func (b *bufferedResponse) WriteHeader(int) {}
