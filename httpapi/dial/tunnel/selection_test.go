package tunnel

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// switchingSelector selects one gateway until it is closed, and another one afterwards.
type switchingSelector chan struct{}

func (switchingSelector) Record(string, error) {}

func (s switchingSelector) Selected() ([]string, <-chan struct{}) {
	select {
	case <-s:
		return []string{"https://new.test"}, nil
	default:
		return []string{"https://old.test"}, s
	}
}

func TestChangeOfGatewayLeavesNoGapAndKeepsTransfers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g fakeGateway
		var collectors Endpoints
		selector := make(switchingSelector)
		s := runSite(t, &g, SiteConfig{Interval: time.Minute, Endpoints: &collectors, Selector: selector})
		ln := collectors.Listen("c1")
		time.Sleep(2 * handshakeTime)
		var caller sync.WaitGroup
		caller.Go(func() { _, _ = g.connect(t.Context(), "site", "c1", 0) }) // Accept shows the result
		transfer, err := ln.Accept()
		if caller.Wait(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * handshakeTime)

		close(selector)
		if time.Sleep(handshakeTime / 2); !s.IsOpen("https://old.test") {
			t.Error("the old tunnel closed before the new one opened")
		}
		if time.Sleep(handshakeTime); len(s.States()) != 1 || !s.IsOpen("https://new.test") {
			t.Errorf("tunnels: %v", s.States())
		}
		if _, err := transfer.Write([]byte("x")); err != nil {
			t.Errorf("the transfer was ended: %v", err)
		}
	})
}
