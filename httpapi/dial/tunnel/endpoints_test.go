package tunnel

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// fakeTLS is a connection that reports a state of TLS.
type fakeTLS struct {
	net.Conn
	state tls.ConnectionState
}

func (c fakeTLS) ConnectionState() tls.ConnectionState { return c.state }

func TestThreatCallerOmitsItsHandshakeOnlyAfterItsOwnOffer(t *testing.T) {
	verified := func(conn net.Conn) net.Conn {
		return fakeTLS{conn, tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{new(x509.Certificate)}}}}
	}
	for name, c := range map[string]struct {
		secure                  func(net.Conn) net.Conn
		hop                     hop
		repeats                 bool
		wantOffer, wantEnclosed bool
	}{
		"accepted offer":     {secure: verified, repeats: true, wantOffer: true, wantEnclosed: true},
		"older gateway":      {secure: verified, wantOffer: true},
		"forwarded request":  {secure: verified, hop: hop{local: true}, repeats: true},
		"unverified gateway": {secure: func(conn net.Conn) net.Conn { return fakeTLS{Conn: conn} }, repeats: true},
		"no encryption":      {secure: func(conn net.Conn) net.Conn { return conn }, repeats: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				caller, gateway := net.Pipe()
				defer dial.Abort(caller)
				go func() {
					r, err := http.ReadRequest(bufio.NewReader(gateway))
					if err != nil || isOuterOnly(r.Header) != c.wantOffer {
						t.Errorf("the gateway got %+v, %v", r, err)
					}
					_ = confirmUpgrade(gateway, 0, c.repeats) // connectAt sees the error
				}()
				access := httpapi.Access{Secure: func(context.Context, string, httpapi.Dial) (net.Conn, error) { return c.secure(caller), nil }}
				conn, err := connectAt(t.Context(), access, "hub:443", dial.Dialer{}, "inbox:1", c.hop)
				if _, got := conn.(*dial.Enclosed); err != nil || got != c.wantEnclosed {
					t.Errorf("got %T, %v", conn, err)
				}
			})
		})
	}
}
