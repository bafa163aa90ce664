package dial

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"time"
)

const (
	// lookupTimeout limits a name lookup. A resolver usually waits 5 s for each of up to three servers.
	lookupTimeout = 20 * time.Second
	// attemptDelay is the head start of an address before the next one is tried (RFC 8305, section 5).
	attemptDelay = 250 * time.Millisecond
)

// connectFunc opens a connection to one IP address and port.
type connectFunc func(ctx context.Context, target string) (net.Conn, error)

// connectAny resolves address, which is host:port, and returns the first connection that succeeds.
func (m *Machine) connectAny(ctx context.Context, address string, connect connectFunc) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if _, notIP := netip.ParseAddr(host); err != nil || host == "" || notIP == nil {
		return connect(ctx, address) // which also reports a malformed address
	}
	limited, cancel := context.WithTimeout(ctx, lookupTimeout)
	ips, err := m.stack.Lookup(limited, host)
	cancel()
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	if len(ips) == 0 {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: &net.DNSError{Err: "no addresses", Name: host, IsNotFound: true}}
	}
	var targets []string
	for _, ip := range inOrder(ips, m.paths.lastAddr(address)) {
		targets = append(targets, net.JoinHostPort(ip.String(), port))
	}
	return race(ctx, targets, attemptDelay+m.paths.measured(address).RoundTrip, connect)
}

// inOrder returns the addresses in the order in which to try them. The address last comes first, so
// that a silent address delays only one connect. IPv4 and IPv6 then alternate, because often a whole
// family is unreachable.
func inOrder(ips []net.IPAddr, last netip.Addr) (ordered []net.IPAddr) {
	left := slices.Clone(ips)
	next := slices.IndexFunc(left, func(ip net.IPAddr) bool { return ip.IP.Equal(last.AsSlice()) })
	for len(left) > 0 {
		next = max(next, 0)
		chosen := left[next]
		ordered = append(ordered, chosen)
		left = slices.Delete(left, next, next+1)
		next = slices.IndexFunc(left, func(ip net.IPAddr) bool { return (ip.IP.To4() == nil) != (chosen.IP.To4() == nil) })
	}
	return ordered
}

// race connects to the targets in order, and starts the next one after delay or after a failure.
// Earlier attempts continue, because the link may just be slow. If all fail, race returns the error
// of the first target. It closes all other connections.
func race(ctx context.Context, targets []string, delay time.Duration, connect connectFunc) (winner net.Conn, _ error) {
	type result struct {
		index int
		conn  net.Conn
		err   error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result)
	errs := make([]error, len(targets))
	for started, ended := 0, 0; ; {
		var due <-chan time.Time
		if winner == nil && started < len(targets) {
			go func(i int) {
				conn, err := connect(ctx, targets[i])
				results <- result{i, conn, err}
			}(started)
			started++
			due = time.After(delay)
		}
		if started == ended {
			break
		}
		select {
		case <-due:
		case r := <-results:
			ended++
			errs[r.index] = r.err
			if r.err == nil && winner == nil {
				winner = r.conn
				cancel()
			} else if r.err == nil {
				_ = r.conn.Close() // nothing was written
			}
		}
	}
	if winner == nil {
		return nil, cmp.Or(errs...)
	}
	return winner, nil
}
