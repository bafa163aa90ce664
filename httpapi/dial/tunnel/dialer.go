package tunnel

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// adminPort stands for the admin API in the address of a site. No collector has this port.
const adminPort = "0"

// AdminAddress returns the address at which a member dials the admin API of a site.
func AdminAddress(node string) string { return net.JoinHostPort(fsm.TunnelHost(node), adminPort) }

// SiteOf returns the node id in the host:port of a site's collector or admin API. ok is false for any
// other address.
func SiteOf(address string) (node string, ok bool) {
	host, _, _ := net.SplitHostPort(address) // an invalid address has no host
	return fsm.TunnelNode(host)
}

// Dialer connects to collectors through gateways. It is safe for concurrent use.
type Dialer struct {
	// Servers lists the https URLs of the gateways.
	Servers []string
	// Selector replaces Servers by a list that can change. It is optional.
	Selector Selector
	// Access holds the credentials for the gateways, and the route for all TCP connections.
	Access httpapi.Access
	// Always sends all connections through a gateway. Otherwise only the connections to sites use one.
	Always bool
	// Outage returns an error while no gateway is usable. Dial then fails without traffic. It is optional.
	Outage func() error

	preferred atomic.Value // URL of the gateway that last responded
}

// Dial is a [dial.Route]. It tries each gateway in turn, starting with the gateway that worked last.
//
// If that gateway has the collector itself, the result may be a [*dial.Enclosed]. The collector then expects no TLS
// handshake, and the caller must check the certificate of the enclosing connection instead.
func (t *Dialer) Dial(ctx context.Context, d dial.Dialer, address string) (net.Conn, error) {
	if _, isSite := SiteOf(address); !isSite && !t.Always {
		return t.Access.Route.Dial(ctx, d, address)
	}
	servers := t.Servers
	if t.Selector != nil {
		servers, _ = t.Selector.Selected()
	}
	if t.Access.Secure == nil || len(servers) == 0 {
		return nil, dialError(errors.New("a connection through a tunnel needs a token and the https:// address of a member"))
	}
	if t.Outage != nil {
		if err := t.Outage(); err != nil {
			return nil, dialError(&gatewayError{causes: []string{outageError{err}.Error()}}) // the cause does not concern the collector
		}
	}
	preferred, _ := t.preferred.Load().(string)
	failure := &gatewayError{}
	first := max(0, slices.Index(servers, preferred))
	for i := range servers {
		at := (first + i) % len(servers)
		server := hostPortOf(servers[at])
		conn, err := connectAt(ctx, t.Access, server, d, address, hop{})
		if err == nil {
			t.preferred.Store(servers[at])
			return conn, nil
		}
		failure.add(server, err)
		if ctx.Err() != nil {
			break
		}
	}
	return nil, dialError(failure)
}

// hop holds the parameters of a request that one gateway forwards to another. It is zero for other requests. Only
// those may omit the inner TLS, because a gateway's connection does not authenticate the sender.
type hop struct {
	local   bool // the request is not forwarded again
	waiting int  // callers that wait for the same site at another gateway
}

// connectAt asks one gateway for a tunnel to address.
func connectAt(ctx context.Context, access httpapi.Access, server string, d dial.Dialer, address string, h hop) (net.Conn, error) {
	query := ""
	if h.local {
		query = "?" + queryLocal
	}
	conn, header, err := upgradeRequest{
		access:      access,
		server:      server,
		timeout:     d.Timeout,
		withToken:   true,
		waiting:     h.waiting,
		offersOuter: !h.local,
		target:      func(time.Duration) string { return pathTunnel + "/" + url.PathEscape(address) + query },
	}.send(ctx)
	if err != nil {
		return nil, err
	}
	s := newStream(conn, dial.Relay{From: d.From, Address: address, Beyond: parseRoundTrip(header.Get(headerRoundTrip)), Stall: d.Stall})
	outer, isVerified := verifiedState(conn)
	wasOffered := !h.local && isVerified
	if !wasOffered || !isOuterOnly(header) {
		return s.timing, nil
	}
	s.started = true // no TLS client reads from it
	return &dial.Enclosed{Conn: s.timing, Outer: outer}, nil
}

// gatewayError says why no gateway has connected.
type gatewayError struct {
	causes    []string
	rejection error // the last rejection by a gateway; may be nil
	handshake bool  // an attempt failed after its TCP connection was open
}

func (e *gatewayError) add(server string, err error) {
	cause := fmt.Sprintf("gateway %s: %s", server, describe(err))
	if p, rejected := errors.AsType[*httpapi.Problem](err); rejected {
		// every gateway gives the same reason
		e.rejection = p
		cause = describe(err)
	}
	e.handshake = e.handshake || dial.Connected(err)
	if !slices.Contains(e.causes, cause) {
		e.causes = append(e.causes, cause)
	}
}

func (e *gatewayError) Error() string { return strings.Join(e.causes, "; ") }
func (e *gatewayError) Unwrap() error { return e.rejection }

// Connected reports whether the attempt has cost a TLS handshake, so that it should be repeated
// rarely on a metered link.
func (e *gatewayError) Connected() bool { return e.handshake }

// IsOfGateway reports whether no gateway has admitted the caller, so that the collector's address is not the cause.
func (e *gatewayError) IsOfGateway() bool {
	return e.rejection == nil || errors.Is(e.rejection, httpapi.ErrNoToken)
}

// outageError is the reason why no connection is attempted. It wraps the last error of a server.
type outageError struct{ cause error }

func (e outageError) Error() string { return "no server is usable: " + describe(e.cause) }
func (e outageError) Unwrap() error { return e.cause }
