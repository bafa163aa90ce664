package node

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/admin/login"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// A route whose owner supplies no handler would respond as if it did not exist.
func TestEveryRouteHasAHandlerOnAMember(t *testing.T) {
	tier.Quick(t)
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "relay.yaml")
		nodetest.MustWrite(t, file, `{ data_dir: data, http: "127.0.0.1:0", raft: "127.0.0.1:0", gossip: "127.0.0.1:0", network: { bootstrap_expect: 1 } }`)
		n := mustOpen(t, mustLoadFile(t, file))
		served := admin.Handlers{"GET /healthz": nil, "GET /v1/openapi.yaml": nil} // by the server itself
		for _, part := range append(slices.Concat(n.localHandlers(), n.networkHandlers()), login.New(nil, nil).Handlers()) {
			maps.Copy(served, part)
		}
		for _, rt := range admin.Routes() {
			if _, found := served[rt.Pattern()]; !found {
				t.Errorf("%s has no handler; add its owner's Handlers to node/admin.go", rt.Pattern())
			}
		}
	})
}

func TestEmptyListsAreNotNull(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		n := mustOpen(t, relayConfig(t, t.TempDir(), "[ { match: '', cluster: c } ]"))
		h := admin.New(admin.Config{}, n.localHandlers()...)
		for call, want := range map[string]string{
			"GET /v1/spools?all": `"targets":[]`, "GET /v1/queues": `"queues":[`, "GET /v1/dead": `"dead":[]`, "GET /v1/status": `"name":"n1"`,
			"GET /v1/trace?name=a": `"steps":[]`, "GET /v1/history/page": `"deliveries":[]`, "POST /v1/reload": `{"changed":[],"restart":[]`,
		} {
			if code, got := apitest.Send(t, h, call); code != "" || !strings.Contains(got, want) {
				t.Errorf("%s: got %s, want %s", call, got, want)
			}
		}
	})
}
