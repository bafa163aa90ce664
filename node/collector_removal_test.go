package node

import (
	"net/http"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func TestRemovalOfARunningCollectorWarns(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "a")
		a := w.members[0]
		w.awaitOK(a)
		cluster, id, _ := httpapi.CutQueueName(a.catalog().Registered[0])
		resp := apitest.Request(admin.New(admin.Config{}, a.network.Handlers()), http.MethodDelete, "/v1/clusters/"+cluster+"/collectors/"+id, "localhost", nil)
		body := apitest.MustRead(t, resp)
		if resp.StatusCode != http.StatusNoContent || !strings.Contains(resp.Header.Get("Relay-Warning"), "will register again") {
			t.Errorf("%s %v %s", resp.Status, resp.Header, body)
		}
	})
}
