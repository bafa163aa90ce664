package wire

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestGateHoldsRequestsToOnePeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g gate
		closing := make(chan struct{})
		passed := make(chan string, 10)
		send := func(id string) { g.pass(id, closing); passed <- id }
		send("n2")
		<-passed
		go func() { time.Sleep(50 * time.Millisecond); send("n2") }()
		start := time.Now()
		release := g.hold(t.Context(), "n2", time.Second)
		if took := time.Since(start); took != 50*time.Millisecond {
			t.Errorf("hold returned after %s, want 50ms", took)
		}
		send("n3")
		if got := <-passed; got != "n3" {
			t.Errorf("a request to %s passed, want n3", got)
		}
		again := g.hold(t.Context(), "n2", time.Second) // before the first hold is released
		release()
		time.Sleep(time.Minute)
		if len(passed) > 0 {
			t.Error("a held request passed")
		}
		again()
		if got := <-passed; got != "n2" {
			t.Errorf("a request to %s passed, want n2", got)
		}
		release = g.hold(t.Context(), "n2", time.Second) // no request arrives, so hold times out
		go send("n2")
		synctest.Wait()
		close(closing)
		<-passed
		release()
	})
}
