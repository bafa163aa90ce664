package node

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// mustOpenNonMembers returns the admin APIs of a client node and of a node in a static network.
func mustOpenNonMembers(t *testing.T) (client, static http.Handler) {
	t.Helper()
	server := simnet.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) }))
	file := filepath.Join(t.TempDir(), "relay.yaml")
	nodetest.MustWrite(t, file, fmt.Sprintf(`{ data_dir: data, http: "127.0.0.1:0", network: { servers: [ %q ] } }`, server.URL))
	return admin.New(admin.Config{}, mustOpen(t, mustLoadFile(t, file)).networkHandlers()...),
		admin.New(admin.Config{}, mustOpen(t, relayConfig(t, t.TempDir(), "[ { match: '', cluster: c } ]")).networkHandlers()...)
}

func TestOtherNodesRejectTheRoutesOfAMember(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		client, static := mustOpenNonMembers(t)
		for onClient, calls := range map[string][]string{
			"client-only": {
				"GET /v1/members", "DELETE /v1/members/n", "GET /v1/health", "POST /v1/leader/transfer", "POST /v1/internal/bootstrap-check {}",
				"GET /v1/snapshot", "PUT /v1/snapshot x", "PUT /v1/clusters/c {}", "DELETE /v1/clusters/c", "GET /v1/clusters/c/inheritance",
				"DELETE /v1/clusters/c/collectors/i", "POST /v1/clusters/c/collectors/i/drain",
				"GET /v1/sites", "DELETE /v1/sites/s", "POST /v1/sites/s/leave", "POST /v1/sites/s/drain", "POST /v1/sites/s/replace {}", "POST /v1/sites/rights {}",
				"POST /v1/sites/revoke {}", "POST /v1/sites/adopt {}", "POST /v1/internal/sites {}", "POST /v1/internal/grants {}",
				"GET /v1/sites/s/first", "GET /v1/tokens", "DELETE /v1/tokens/t",
			},
			// A client node reports a malformed request as a member does.
			"bad-body":  {"POST /v1/sites/rights {", "POST /v1/sites/revoke {", "POST /v1/sites/adopt {", "POST /v1/internal/grants {"},
			"bad-query": {"DELETE /v1/sites/s?force=maybe"},
			"invalid":   {"POST /v1/sites/s*/replace {}", "POST /v1/internal/tokens {}"},
		} {
			for _, call := range calls {
				if code, body := apitest.Send(t, client, call); code != onClient {
					t.Errorf("%s on a client node: got %s, want the code %s", call, body, onClient)
				}
				onStatic := "static-network"
				if strings.Contains(call, "/tokens") {
					onStatic = "not-found" // the node has no network key
				}
				if code, body := apitest.Send(t, static, call); code != onStatic {
					t.Errorf("%s on a static node: got %s, want the code %s", call, body, onStatic)
				}
			}
		}
	})
}
