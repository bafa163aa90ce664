package access

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"

	"github.com/bucket-relay/bucket-relay/httpapi/listen"
)

// Server is an HTTP server whose connections a [Control] can identify and abort. Every listener that
// calls [Control.Authorize] must use one.
type Server struct {
	http    *http.Server
	addr    string // listening address, host:port
	running sync.WaitGroup
}

// NewServer returns a server for h. The contexts of its requests derive from base.
func NewServer(base context.Context, h http.Handler, log *slog.Logger) *Server {
	s := &Server{http: listen.NewServer(h, listen.DefaultLimits(), log)}
	s.http.BaseContext = func(net.Listener) context.Context { return base }
	s.http.ConnContext = withPeer
	return s
}

// Addr returns the listening address as host:port. It is valid after Start.
func (s *Server) Addr() string { return s.addr }

// Start serves requests on ln until Close. It calls failed if the server stops for another reason. A
// server may have several listeners, and Addr describes the first.
func (s *Server) Start(ln net.Listener, failed func(error)) {
	s.addr = cmp.Or(s.addr, ln.Addr().String())
	s.running.Go(func() {
		if err := s.http.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
			failed(err)
		}
	})
}

// Close stops listening, waits for requests in flight until ctx ends, and aborts the rest.
func (s *Server) Close(ctx context.Context) error {
	err := s.http.Shutdown(ctx)
	if err != nil {
		err = s.http.Close()
	}
	s.running.Wait()
	return err
}
