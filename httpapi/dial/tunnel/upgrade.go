package tunnel

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/listen"
)

const (
	protocol   = "bucket-relay-tunnel"
	pathTunnel = "/v1/tunnel"
	// headerTunnel marks the rejections of a gateway. Version 0.12.0 reads it.
	headerTunnel = "Relay-Tunnel"
	// headerRoundTrip carries the round trip from the gateway to the collector in a 101 response.
	headerRoundTrip = "Relay-Round-Trip"

	// responseTimeout is how long a gateway on a LAN may be silent. While it waits for a site, it sends
	// the response 102 at every interimInterval.
	responseTimeout, interimInterval = 5 * time.Second, 2 * time.Second
	// connectTimeout limits a TCP handshake on a LAN, unless the caller has its own limit.
	connectTimeout = 3 * time.Second
	// maxResponseBytes limits all responses to one request.
	maxResponseBytes = 64 << 10
)

// errSilent is the cause when a gateway does not respond.
var errSilent = errors.New("no response in time")

// upgradeRequest is a request that turns a new connection into a tunnel.
type upgradeRequest struct {
	access    httpapi.Access
	server    string // host:port of a member
	timeout   time.Duration
	withToken bool
	waiting   int // see headerWaiting
	// offersOuter offers to omit the inner TLS, if the gateway's certificate is verified; see headerEncryption.
	offersOuter bool
	// target returns the path and the query. Its argument is the round trip to the server.
	target func(roundTrip time.Duration) string
}

// hostPortOf returns the host:port of a server's https URL.
func hostPortOf(server string) string {
	u, err := url.Parse(server)
	if err != nil {
		return server // dialing it will fail
	}
	return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443"))
}

// send returns the upgraded connection and the header of the response 101. A rejection is a
// *[httpapi.Problem].
func (u upgradeRequest) send(ctx context.Context) (net.Conn, http.Header, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := dial.NewStallTimer(responseTimeout, func() { cancel(errSilent) })
	defer timer.Stop()
	conn, err := u.access.Secure(ctx, u.server, func(ctx context.Context, address string) (net.Conn, error) {
		timer.Stop() // the dialer has its own timeout
		conn, err := u.access.Route.Dial(ctx, dial.Dialer{From: u.access.From, Timeout: u.timeout}, address)
		if err == nil {
			timer.Start(conn)
		}
		return conn, err
	})
	if err != nil {
		return nil, nil, cmp.Or(context.Cause(ctx), err)
	}
	stop := context.AfterFunc(ctx, func() { dial.Abort(conn) })
	header, err := u.exchange(conn, timer)
	if !stop() {
		return nil, nil, context.Cause(ctx)
	}
	if err != nil {
		dial.Abort(conn)
		return nil, nil, err
	}
	return conn, header, nil
}

func (u upgradeRequest) exchange(conn net.Conn, timer *dial.StallTimer) (http.Header, error) {
	req, err := http.NewRequest(http.MethodGet, "https://"+u.server+u.target(dial.Of(conn).Measure().RoundTrip), nil)
	if err != nil {
		return nil, err
	}
	req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {protocol}, "User-Agent": {""}}
	if u.waiting > 0 {
		req.Header.Set(headerWaiting, strconv.Itoa(u.waiting))
	}
	if _, isVerified := verifiedState(conn); u.offersOuter && isVerified {
		req.Header.Set(headerEncryption, outerOnly)
	}
	u.access.Run.AddTo(req.Header)
	if u.withToken {
		u.access.Authorize(req)
	}
	if err := req.Write(conn); err != nil {
		return nil, err
	}
	responses := bufio.NewReader(io.LimitReader(byteReader{conn}, maxResponseBytes))
	for {
		timer.Start(conn)
		resp, err := http.ReadResponse(responses, req)
		switch {
		case err != nil:
			return nil, err
		case resp.StatusCode == http.StatusSwitchingProtocols:
			return resp.Header, nil
		case resp.StatusCode != http.StatusProcessing:
			return nil, rejection(resp)
		}
	}
}

// rejection returns the error for a final response.
func rejection(resp *http.Response) error {
	status := resp.StatusCode
	if member := resp.Header.Get(headerMoved); member != "" {
		return movedError{member, parseWaiting(resp.Header)}
	}
	body, _ := io.ReadAll(resp.Body) // a truncated response still has its status
	return httpapi.ReadProblem(status, resp.Header, body)
}

// byteReader reads one byte at a time, so that a buffer above it takes nothing that follows a response.
type byteReader struct{ io.Reader }

func (r byteReader) Read(p []byte) (int, error) { return r.Reader.Read(p[:min(len(p), 1)]) }

// checkUpgrade rejects a request that does not ask for a tunnel.
func checkUpgrade(r *http.Request) error {
	if r.Method != http.MethodGet || !strings.EqualFold(r.Header.Get("Upgrade"), protocol) {
		return fmt.Errorf("%w: this request needs GET and the header Upgrade: %s", httpapi.ErrBadHeader, protocol)
	}
	if r.TLS == nil {
		return fmt.Errorf("%w: tunnels need https:// and a network with a network key", httpapi.ErrForbidden)
	}
	return nil
}

// switchProtocols takes the connection from the HTTP server and responds 101. The connection no longer
// counts against the limits of its listener. After an error the connection is closed.
func switchProtocols(w http.ResponseWriter, roundTrip time.Duration, omitsInner bool) (net.Conn, error) {
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return nil, err
	}
	listen.Uncount(conn)
	if buffered.Reader.Buffered() > 0 {
		dial.Abort(conn)
		return nil, errors.New("the caller did not wait for the response")
	}
	if err := confirmUpgrade(conn, roundTrip, omitsInner); err != nil {
		dial.Abort(conn)
		return nil, err
	}
	return conn, nil
}

// confirmUpgrade clears the deadlines of the HTTP server, and writes the response 101.
func confirmUpgrade(conn net.Conn, roundTrip time.Duration, omitsInner bool) error {
	if err := conn.SetDeadline(time.Time{}); err != nil {
		return err
	}
	head := fmt.Sprintf("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n%s: %dus\r\n",
		protocol, headerRoundTrip, roundTrip.Microseconds())
	if omitsInner {
		head += headerEncryption + ": " + outerOnly + "\r\n"
	}
	_, err := io.WriteString(conn, head+"\r\n")
	return err
}

// maxRoundTrip limits a round trip that a peer reports.
const maxRoundTrip = time.Minute

// parseRoundTrip returns 0 for an invalid value, which only shortens timeouts.
func parseRoundTrip(text string) time.Duration {
	d, _ := time.ParseDuration(text)
	return min(max(d, 0), maxRoundTrip)
}

// describe returns the cause of an error for an operator.
func describe(err error) string {
	if outage, ok := errors.AsType[outageError](err); ok {
		return outage.Error()
	}
	if p, ok := errors.AsType[*httpapi.Problem](err); ok {
		return cmp.Or(p.Detail, p.Title)
	}
	return dial.Cause(err)
}

// dialError marks err as a failure to connect, after which nothing was sent.
func dialError(err error) error { return &net.OpError{Op: "dial", Net: "tcp", Err: err} }
