package launch

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

func TestChangeDoesNotRestartANodeThatKeepsANetworkKey(t *testing.T) {
	ring := keyring.NewRing(keyring.NewKey(time.Now()))
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"keys":["%s","k:00000001"],"cancelled":true}`, ring.Newest())
	}))
	defer node.Close()
	client, err := httpapi.NewClientWith(httpapi.Access{}, node.URL)
	if err != nil {
		t.Fatal(err)
	}
	u := &Update{Action: Restart, Node: client, change: &setup.Change{}}
	defer u.Close()
	u.change.Config.Security.Keys = ring
	if err := u.checkRestart(t.Context()); err == nil {
		t.Error("the restart is allowed")
	}
}
