package node

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"os"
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

// The outbox has a file without a collector, and a stopped fetcher. A reload adds two webhooks, of which one fails.
func TestWebhooksLearnOfAStuckOutbox(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		var received, log nodetest.Log
		server := simnet.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var body struct{ Text string }
			if r.URL.Path != "/SECRET" || json.NewDecoder(r.Body).Decode(&body) != nil {
				http.Error(w, r.URL.Path, http.StatusNotFound)
				return
			}
			fmt.Fprintln(&received, body.Text)
		}))
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '', cluster: nowhere } ]")
		if err := os.MkdirAll(filepath.Join(dir, "out", ".fetch", "1"), 0o750); err != nil {
			t.Fatal(err)
		}
		nodetest.MustWrite(t, filepath.Join(dir, "out", ".fetch", "1", "status"), `{"source":"s3://orders/","service":true}`)
		n, err := environmentOf(t).Open(t.Context(), cfg, "test", slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug})))
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := n.Close(); err != nil {
				t.Error(err)
			}
		}()
		mustDrop(t, dir, "@here.txt", "x")
		nodetest.Eventually(t, "a stuck node", func() (bool, string) { return n.Status().Status == "stuck", n.Status().Why })
		text, err := os.ReadFile(cfg.File)
		if err != nil {
			t.Fatal(err)
		}
		nodetest.MustWrite(t, filepath.Join(dir, "relay.yaml"), fmt.Sprintf("%snotify: [{url: %s/SECRET}, {url: %[2]s/SECRET2}]\n", text, server.URL))
		reloaded, err := n.ReloadFile(t.Context())
		if err != nil || fmt.Sprint(reloaded.Changed, reloaded.Restart) != "[notify] []" {
			t.Fatalf("got %+v, %v", reloaded, err)
		}
		nodetest.Eventually(t, "the notification and the failure", func() (bool, string) {
			return received.Has("STUCK outbox out") && n.Status().FailingWebhooks == 1, fmt.Sprint(n.Status())
		})
		nodetest.Eventually(t, "both causes in the webhook, and the stopped fetcher in the log", func() (bool, string) {
			const stopped = "of s3://orders/ is not running"
			return received.Has("nowhere") && received.Has(stopped) && log.Has(stopped), fmt.Sprint(n.Status())
		})
		_, metrics := fetch(t, simnet.Client(t), http.MethodGet, "http://"+n.Addr()+"/metrics", "", "")
		_, status := fetch(t, simnet.Client(t), http.MethodGet, "http://"+n.Addr()+"/v1/status", "", "")
		if !strings.Contains(metrics, "relay_failing_webhooks 1") || !strings.Contains(status, "notify[1]: it responded with 404") {
			t.Errorf("the failure is not visible in %s", status)
		}
		if strings.Contains(status+metrics, "SECRET") || log.Has("SECRET") || received.Has("@here") {
			t.Errorf("a URL or a mention was passed on; status: %s", status)
		}
	})
}
