package network

import (
	"errors"
	"net"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/retry"
)

var errRefused = &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}

func TestRetryPolicyDependsOnTheCostOfAnAttempt(t *testing.T) {
	noTunnel := unsentError{errors.New("no tunnel")}
	both := func(errs ...error) error { return serverErrors{errors.Join(errs...), errs} }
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
		{both(syscall.ECONNRESET, httpapi.ErrNoLeader), retry.Unavailable},
	} {
		if got := retryPolicy(true, c.err); got != c.want || retryPolicy(false, c.err) != retry.Control {
			t.Errorf("%v: got %v on a client node, want %v", c.err, got, c.want)
		}
	}
}

func TestHandoverOutlastsTheBackoffOfARegistrar(t *testing.T) {
	if limit := retry.Control.Limit(); contenderLifetime <= 2*limit || memberGap <= limit {
		t.Errorf("a registrar may wait for %v", limit)
	}
}
