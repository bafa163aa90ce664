package access

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/listen"
	"github.com/bucket-relay/bucket-relay/node/keyring"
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

// peer is an open HTTP connection. Only the goroutine that handles the current request uses token,
// signed, key, caller, plain and user.
type peer struct {
	net.Conn
	opened time.Time
	token  keyring.Token // the token of the current request, without its withdrawn scopes
	signed keyring.Token // the same token as it was signed
	key    keyring.KeyID // the network key that has authenticated the caller
	caller string        // human-readable name of the authenticated caller
	plain  *http.Request // the last request that was counted as unencrypted
	user   *localUser    // nil until the kernel has told the owner
}

type peerKey struct{}

// withPeer adds a connection's peer to the context of its requests.
func withPeer(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, peerKey{}, &peer{Conn: conn, opened: time.Now()})
}

func peerOf(ctx context.Context) *peer {
	if p, ok := ctx.Value(peerKey{}).(*peer); ok {
		return p
	}
	return &peer{}
}

// abort closes the connection immediately, without the TLS shutdown.
func (p *peer) abort() {
	conn := p.Conn
	for {
		wrapper, ok := conn.(interface{ NetConn() net.Conn })
		if !ok {
			break
		}
		conn = wrapper.NetConn()
	}
	if conn != nil {
		_ = conn.Close() // pending reads and writes get an error
	}
}

// openRequests tracks the requests in flight that are authenticated by a token or the network key. An
// upload or a long poll must not outlive its credential. The zero value is ready to use. Safe for
// concurrent use.
type openRequests struct {
	mu   sync.Mutex
	open map[*http.Request]openRequest
}

// openRequest is what a request in flight depends on.
type openRequest struct {
	token      string // the token's id; "" for a member
	deliversTo string // the cluster, if the request needs the right to deliver
	isFromSite bool   // see isSiteRequest
}

// add tracks a request until it ends.
func (s *openRequests) add(r *http.Request, open openRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old, known := s.open[r]; known { // a request may need several rights
		s.open[r] = openRequest{old.token, cmp.Or(old.deliversTo, open.deliversTo), old.isFromSite}
		return
	}
	if s.open == nil {
		s.open = make(map[*http.Request]openRequest)
	}
	s.open[r] = open
	context.AfterFunc(r.Context(), func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.open, r)
	})
}

// abort aborts the requests for which match returns true.
func (s *openRequests) abort(match func(r *http.Request, open openRequest) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for r, open := range s.open {
		if match(r, open) {
			peerOf(r.Context()).abort()
		}
	}
}

// TokenID returns the id of the token that authorized the request of ctx, or "" if it had none.
func TokenID(ctx context.Context) string { return peerOf(ctx).token.ID }
