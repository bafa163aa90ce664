package tunnel

import (
	"crypto/tls"
	"net"
	"net/http"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// A caller offers with this header to omit its own TLS handshake. A gateway accepts by repeating the header.
const headerEncryption, outerOnly = "Relay-Encryption", "outer"

func isOuterOnly(h http.Header) bool { return h.Get(headerEncryption) == outerOnly }

// verifiedState returns the state of a caller's connection to a gateway. ok is false unless the connection is TLS and
// the caller has verified the gateway's certificate.
func verifiedState(conn net.Conn) (_ tls.ConnectionState, ok bool) {
	secured, ok := dial.Unwrap[dial.Secured](conn)
	if !ok {
		return tls.ConnectionState{}, false
	}
	state := secured.ConnectionState()
	return state, len(state.VerifiedChains) > 0
}

// offeredState returns the state of a request's connection if it may replace the caller's own handshake, or else nil.
//
// A member asks for the caller's certificate only when it presents the network's certificate itself. A verified
// caller therefore rules out the operator's certificate, and a proxy that has ended TLS. The connection of a forwarded
// request authenticates the previous gateway, and not the sender.
func offeredState(r *http.Request) *tls.ConnectionState {
	isVerified := r.TLS != nil && len(r.TLS.VerifiedChains) > 0
	if !isOuterOnly(r.Header) || !isVerified || r.URL.Query().Has(queryLocal) {
		return nil
	}
	return r.TLS
}

// enclosedPipe is the gateway's end of a connection to its own collector, which has been given the state of the
// caller's TLS connection. No other target gets bytes without a handshake.
type enclosedPipe struct{ net.Conn }

func isEnclosed(target net.Conn) bool {
	_, ok := target.(enclosedPipe)
	return ok
}
