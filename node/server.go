package node

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// server is an HTTP server with the goroutine that it runs in.
type server struct {
	*http.Server
	addr    string // listening address, host:port
	running sync.WaitGroup
}

func newServer(h http.Handler, log *slog.Logger) *server {
	s := &server{Server: httpapi.NewServer(h, httpapi.DefaultLimits(), log)}
	s.ConnContext = withPeer
	return s
}

// start serves requests on ln until close. It calls failed if the server stops for another reason.
func (s *server) start(ln net.Listener, failed func(error)) {
	s.addr = ln.Addr().String()
	s.running.Go(func() {
		if err := s.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
			failed(err)
		}
	})
}

// close stops listening, waits for requests in flight until ctx ends, and aborts the rest.
func (s *server) close(ctx context.Context) error {
	err := s.Shutdown(ctx)
	if err != nil {
		err = s.Server.Close()
	}
	s.running.Wait()
	return err
}
