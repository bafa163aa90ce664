package site

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// ResponseTime is how long a server may take to process a request before the next server is tried. The
// HTTP client adds the delay of the link.
const ResponseTime = 3 * time.Second

// Request sends a request to one server. legacy is set if the server speaks only the protocol of
// bucket-relay for Node.js.
type Request func(ctx context.Context, server *httpapi.Client, legacy bool) error

// Servers sends the requests of a client node to the first server that responds. A server is a member, a
// load balancer in front of members, or a legacy network server. Safe for concurrent use.
type Servers struct {
	addrs  func() []string
	client func(addr string) (*httpapi.Client, error)
	outage *Outage

	mu     sync.Mutex
	legacy map[string]bool
	last   string // the server that responded last
}

// NewServers returns the servers whose current addresses addrs returns. client returns a client for a server, and keeps owning it.
func NewServers(addrs func() []string, client func(addr string) (*httpapi.Client, error), outage *Outage) *Servers {
	return &Servers{addrs: addrs, client: client, outage: outage, legacy: map[string]bool{}}
}

// SetLegacy records whether the server with a client's address is a legacy server. It reports whether
// that has changed.
func (s *Servers) SetLegacy(addr string, legacy bool) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed = s.legacy[addr] != legacy
	s.legacy[addr] = legacy
	return changed
}

// DoUnlessOutage is like Do, for a request that is retried forever. During an outage it sends nothing and
// returns the cause, because the polls are enough to notice its end.
func (s *Servers) DoUnlessOutage(ctx context.Context, send Request) error {
	if err := s.outage.Err(); err != nil {
		return err
	}
	return s.Do(ctx, send)
}

// Do calls send with the server that responded last, then with the others, until a call succeeds. An
// explicit rejection ends the attempts, because the other servers would repeat it. The error wraps the
// errors of all attempts.
func (s *Servers) Do(ctx context.Context, send Request) error {
	var errs serverErrors
	addrs := s.ordered()
	for i, addr := range addrs {
		err := s.doAt(ctx, addr, len(addrs)-i, send)
		if err == nil {
			s.mu.Lock()
			s.last = addr
			s.mu.Unlock()
			return nil
		}
		errs = append(errs, err)
		if ctx.Err() != nil || !shouldTryNextServer(err) {
			break
		}
	}
	return errs
}

// doAt calls send with one server. If ctx has a deadline, doAt divides the time among the remaining
// servers, so that an unresponsive server cannot use all of it.
func (s *Servers) doAt(ctx context.Context, addr string, left int, send Request) error {
	server, err := s.client(addr)
	if err != nil {
		return err
	}
	if end, bounded := ctx.Deadline(); bounded {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(end)/time.Duration(left))
		defer cancel()
	}
	s.mu.Lock()
	legacy := s.legacy[server.Addr()]
	s.mu.Unlock()
	return send(httpapi.WithResponseTime(ctx, ResponseTime), server, legacy)
}

// ordered returns the servers, starting with the server that responded last.
func (s *Servers) ordered() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := slices.Clone(s.addrs())
	if i := slices.Index(out, s.last); i > 0 {
		out[0], out[i] = out[i], out[0]
	}
	return out
}

func shouldTryNextServer(err error) bool {
	p, refused := errors.AsType[*httpapi.Problem](err)
	return !refused || p.Status >= 500 || p.Status == 404
}

// serverErrors is the error of a request that has failed at one server after another.
type serverErrors []error

// Error returns the causes on one line, without the details of sockets.
func (e serverErrors) Error() string {
	var causes []string
	for _, err := range e {
		causes = append(causes, strings.ReplaceAll(dial.Cause(err), "\n", "; "))
	}
	return strings.Join(causes, "; ")
}

func (e serverErrors) Unwrap() []error { return e }

// Unsent marks err as the reason why a [Request] was not sent. Such an attempt costs no traffic.
func Unsent(err error) error { return unsentError{err} }

// IsUnsent reports whether the request that failed with err was sent to no server.
func IsUnsent(err error) bool {
	if all, several := errors.AsType[serverErrors](err); several {
		return !slices.ContainsFunc(all, func(one error) bool { return !IsUnsent(one) })
	}
	_, unsent := errors.AsType[unsentError](err)
	return unsent
}

type unsentError struct{ error }

func (e unsentError) Unwrap() error { return e.error }

// RetryPolicy returns the policy for a client node's request that has failed with err.
func RetryPolicy(err error) retry.Policy {
	all, several := errors.AsType[serverErrors](err)
	switch {
	case errors.Is(err, httpapi.ErrConflict) && several: // the rejection has ended the attempts
		return RetryPolicy(all[len(all)-1])
	case errors.Is(err, httpapi.ErrConflict): // the handover of a collector needs a recent registration
		if p, ok := errors.AsType[*httpapi.Problem](err); ok && p.RetryAfter >= retry.Unavailable.Limit() {
			return retry.Unavailable
		}
		return retry.Control
	case errors.Is(err, httpapi.ErrNoLeader), errors.Is(err, httpapi.ErrNoQuorum):
		return retry.Unavailable
	case errors.Is(err, httpapi.ErrWrongNetwork): // a new member waits for its operator to adopt the sites
		return retry.Unavailable
	case errors.Is(err, httpapi.ErrClone): // the members report a clone only while it polls
		return retry.Unavailable
	case several: // the next attempt tries all servers again
		slowest := retry.Poll
		for _, one := range all {
			if p := RetryPolicy(one); p.Limit() > slowest.Limit() {
				slowest = p
			}
		}
		return slowest
	case IsUnsent(err):
		return retry.Poll
	}
	return dial.RetryPolicy(err)
}

// IsSilence reports whether a request failed without any response from the server.
func IsSilence(err error) bool {
	return !dial.Connected(err) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
}

// An outage begins when at least minFailures polls have failed, one at every server, and the delay between
// them exceeds outageDelay. Until then a tunnel opens sooner by itself than after a successful poll.
const minFailures, outageDelay = 5, time.Second

// Outage decides from the polls of a client node whether any server is usable. During an outage the
// node sends only polls, so its traffic does not grow with its tunnels, queues and collectors. The zero value
// is ready to use. It is safe for concurrent use.
type Outage struct {
	mu    sync.Mutex
	run   failureRun
	cause error // nil unless there is an outage
}

// failureRun describes consecutive failures of polls that any other request would have had too.
type failureRun struct {
	count int
	kind  silence
}

// silence says how the servers of a failureRun have failed to respond.
type silence uint8

const (
	noSilence silence = iota // the run is empty, or the servers have only rejected the token
	offline                  // a server has accepted no connection
	aborted                  // a server has accepted a connection and not responded
)

// Err returns the last error of a server during an outage, and otherwise nil.
func (o *Outage) Err() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.cause
}

// Record records a failed poll and the delay after it. servers is the number of servers that the polls visit in turn.
func (o *Outage) Record(err error, delay time.Duration, servers int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	r := &o.run
	kind := offline
	if dial.Connected(err) {
		kind = aborted
	}
	o.cause = nil
	switch {
	case errors.Is(err, httpapi.ErrNoToken): // another server would accept the token only if their clocks differed
	case !IsSilence(err) && !errors.Is(err, httpapi.ErrNoNode): // the server may still accept other requests
		*r = failureRun{}
		return
	case r.kind != noSilence && r.kind != kind:
		// The long delay after a failed handshake would keep the tunnel to the other server closed too.
		*r = failureRun{kind: kind}
	default:
		r.kind = kind
	}
	r.count++
	if r.count >= max(servers, minFailures) && delay > outageDelay {
		o.cause = err
	}
}

// Reset ends an outage, after a successful poll or a reload.
func (o *Outage) Reset() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.run = failureRun{}
	o.cause = nil
}
