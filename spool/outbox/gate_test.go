package outbox

import (
	"errors"
	"runtime"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

// A retry of dead letters calls Queue.Move, for example.
func TestNestedCallDoesNotDeadlockWithClose(t *testing.T) {
	var g callGate
	if err := g.enter(); err != nil {
		t.Fatal(err)
	}
	closed := make(chan error)
	go func() { closed <- g.close(func() error { return nil }) }()
	for g.enter() == nil { // until close waits for the enclosing call
		g.leave()
		runtime.Gosched()
	}
	g.leave()
	if err := <-closed; err != nil {
		t.Fatal(err)
	}
	if err := g.enter(); !errors.Is(err, spool.ErrClosed) {
		t.Errorf("call after close: %v, want ErrClosed", err)
	}
}
