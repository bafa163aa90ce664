package network

import (
	"errors"
	"runtime"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/site"
)

// The first leader assigns the network id just after its election. An invitation needs that id.
func TestReadyMemberHasANetworkID(t *testing.T) {
	t.Parallel()
	n := mustOpen(t, mustLoadFile(t, memberFile(t, "n1", "127.0.0.1:0", "bootstrap_expect: 1", "")))
	deadline := time.Now().Add(time.Minute)
	st := n.Status()
	for ; !st.Ready && time.Now().Before(deadline); st = n.Status() {
		runtime.Gosched() // a pause would miss the moment between the two steps
	}
	if !st.Ready || st.NetworkID == "" {
		t.Errorf("ready: %t (%s), network id: %q", st.Ready, st.Reason, st.NetworkID)
	}
}

func TestUnsentRegistrationHasItsOwnRemedy(t *testing.T) {
	t.Parallel()
	for cause, want := range map[error]string{site.Unsent(errors.New("no tunnel")): remedyUnsent, httpapi.ErrConflict: ""} {
		var o obstacle
		o.set("not registered", cause)
		if got := o.get().Remedy; got != want {
			t.Errorf("%v: the remedy is %q, want %q", cause, got, want)
		}
	}
}
