package network

import (
	"net"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/retry"
)

var errRefused = &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}

func TestHandoverOutlastsTheBackoffOfARegistrar(t *testing.T) {
	if limit := retry.Control.Limit(); contenderLifetime <= 2*limit {
		t.Errorf("a registrar may wait for %v", limit)
	}
	if limit := retry.Unavailable.Limit(); clientLifetime <= 2*limit {
		t.Errorf("the registrar of a client node may wait for %v", limit)
	}
}
