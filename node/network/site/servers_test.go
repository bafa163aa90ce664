package site

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

var errRefused = &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}

func TestRetryPolicyDependsOnTheCostOfAnAttempt(t *testing.T) {
	noTunnel := Unsent(errors.New("no tunnel"))
	both := func(errs ...error) error { return serverErrors(errs) }
	for _, c := range []struct {
		err  error
		want retry.Policy
	}{
		{errRefused, retry.Offline},
		{httpapi.ErrNoToken, retry.Rejected},
		{both(noTunnel, noTunnel), retry.Poll},
		{both(errRefused, noTunnel), retry.Offline},
		{both(errRefused, httpapi.ErrNoToken), retry.Rejected},
		{both(syscall.ECONNRESET, httpapi.ErrConflict), retry.Control},
		{both(httpapi.ProblemOf(httpapi.ErrUnavailable), httpapi.ProblemOf(httpapi.ErrConflict)), retry.Control}, // a conflict without Retry-After
		{both(httpapi.ProblemOf(httpapi.ErrUnavailable), &httpapi.Problem{Code: "conflict", RetryAfter: 30 * time.Second}), retry.Unavailable},
		{both(syscall.ECONNRESET, httpapi.ErrNoLeader), retry.Unavailable},
	} {
		if got := RetryPolicy(c.err); got != c.want {
			t.Errorf("%v: got %v, want %v", c.err, got, c.want)
		}
	}
}

// An outage blocks the tunnels to all servers until the next poll, which may be many minutes away.
func TestOutageNeedsTheSameLastingFailureAtAllServers(t *testing.T) {
	busy, hung := httpapi.ProblemOf(httpapi.ErrUnavailable), context.DeadlineExceeded
	for name, c := range map[string]struct {
		failures []error
		servers  int
		want     bool
	}{
		"both are down":                {slices.Repeat([]error{errRefused}, 100), 2, true},
		"both are down briefly":        {slices.Repeat([]error{errRefused}, 20), 2, false},
		"both hang":                    {slices.Repeat([]error{hung}, 100), 2, true},
		"one responds":                 {slices.Repeat([]error{busy, errRefused}, 50), 2, false},
		"one responds again":           {append(slices.Repeat([]error{errRefused}, 100), busy), 2, false},
		"one is down, and one hangs":   {slices.Repeat([]error{errRefused, hung}, 50), 2, false},
		"one is down, and one rejects": {slices.Repeat([]error{errRefused, httpapi.ErrNoToken}, 50), 2, true},
		"a timeout after other errors": {append(slices.Repeat([]error{busy}, 100), hung), 1, false},
	} {
		var o Outage
		for i, err := range c.failures {
			o.Record(err, time.Duration(i)*time.Second/20, c.servers)
		}
		if (o.Err() != nil) != c.want {
			t.Errorf("%s: the outage is %v", name, o.Err())
		}
	}
}

func TestServerThatRespondedLastIsTriedFirst(t *testing.T) {
	servers := NewServers(func() []string { return []string{"dead.test:1", "live.test:1"} }, func(addr string) (*httpapi.Client, error) { return httpapi.NewClient(addr) }, nil)
	for _, want := range []int{2, 1} {
		attempts := 0
		err := servers.Do(t.Context(), func(_ context.Context, server *httpapi.Client, _ bool) error {
			if attempts++; strings.Contains(server.Addr(), "dead") {
				return errRefused
			}
			return nil
		})
		if err != nil || attempts != want {
			t.Errorf("got %v after %d attempts, want %d", err, attempts, want)
		}
	}
}

func TestRequestIsUnsentOnlyIfNoServerGotIt(t *testing.T) {
	t.Parallel()
	unsent := Unsent(errors.New("no tunnel"))
	if !IsUnsent(serverErrors{unsent, unsent}) {
		t.Error("a request that went to no server counts as sent")
	}
	if IsUnsent(serverErrors{unsent, httpapi.ErrConflict}) {
		t.Error("a request that the second server rejected counts as unsent")
	}
}
