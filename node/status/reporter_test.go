package status

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/node/receiving"
	"github.com/bucket-relay/bucket-relay/node/sending"
)

// startingOutboxes ends the node's start just after it has listed no outbox.
type startingOutboxes struct {
	Outboxes
	state *State
}

func (o startingOutboxes) Statuses() []sending.Status {
	o.state.SetPhase(Running)
	return nil
}

type noInboxes struct{ Inboxes }

func (noInboxes) Statuses() []receiving.Status { return nil }

type noNetwork struct{ Network }

func (noNetwork) Loopback() (none network.LoopbackCheck) { return none }

func TestStatusesFromDuringTheStartKeepThatPhase(t *testing.T) {
	state := &State{phase: Starting}
	r := &Reporter{cfg: Config{State: state, Outboxes: startingOutboxes{state: state}, Inboxes: noInboxes{}, Network: noNetwork{}}}
	if got := r.readRoles().phase; got != Starting {
		t.Errorf("got the phase %q", got)
	}
}
