package network

import (
	"runtime"
	"testing"
	"time"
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
