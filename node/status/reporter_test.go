package status

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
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

func TestReadyz(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		reason, blocked, query string
		denial                 error
		want                   string
	}{
		{"", "", "", nil, "200 ready"},
		{"no leader", "", "", nil, "503 no leader"},
		{"no leader", "", "?noleader", nil, "200 ready"},
		{"no leader", "", "?noleader=true", nil, "200 ready"},
		{"no leader", "inbox c1: full", "?noleader", nil, "503 inbox c1: full"},
		// The reason names directories and nodes.
		{"inbox /srv/in of n2 is full", "", "", httpapi.ErrNoToken, "503 not ready; send a token with the scope read to see the reason"},
	} {
		h := admin.New(admin.Config{Authorize: func(*http.Request, httpapi.Right, string) error { return c.denial }}, admin.Handlers{
			"GET /readyz": serveReady(func() httpapi.Status { return httpapi.Status{Ready: c.reason == "", Reason: c.reason} }, func() string { return c.blocked }),
		})
		resp := apitest.Request(h, "GET", "/readyz"+c.query, "relay.svc.cluster.local", nil) // orchestrators use their own host names
		if got := fmt.Sprintf("%d %s", resp.StatusCode, apitest.MustRead(t, resp)); got != c.want+"\n" {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
