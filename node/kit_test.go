package node

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// Tests that open a node run in simulated time, unless they need the kernel's ports or start a process. The helpers
// serve both kinds.
//
// A test that starts a process must not be parallel. Until it executes its program, a child process keeps the files of
// all tests open and locked, and no simulated timeout outlasts that.
func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m)
}

// relayConfig writes the configuration of a node that relays to itself, and
// loads it.
func relayConfig(t *testing.T, dir, rules string) config.Config {
	t.Helper()
	for _, d := range []string{"out", "in"} {
		if err := os.MkdirAll(filepath.Join(dir, d), 0o750); err != nil {
			t.Fatal(err)
		}
	}
	file := filepath.Join(dir, "relay.yaml")
	port := nodetest.FreePort(t)
	text := fmt.Sprintf(`
name: n1
data_dir: %[1]s/data
http: 127.0.0.1:0
network: { static: static.yaml }
uploaders:
  - { spool: %[1]s/out, name: out, settle: 1s, nexthop: %[2]s }
collectors:
  - { cluster: c, id: c1, spool: %[1]s/in }
`, dir, rules)
	static := fmt.Sprintf("clusters: { c: [ { id: c1, address: 127.0.0.1, port: %d } ] }\n", port)
	nodetest.MustWrite(t, file, text)
	nodetest.MustWrite(t, filepath.Join(dir, "static.yaml"), static)
	return mustLoadFile(t, file)
}

// withRules loads the configuration of relayConfig with other rules and the same ports.
func withRules(t *testing.T, dir, rules string) config.Config {
	t.Helper()
	static, err := os.ReadFile(filepath.Join(dir, "static.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	relayConfig(t, dir, rules)
	nodetest.MustWrite(t, filepath.Join(dir, "static.yaml"), string(static))
	return mustLoadFile(t, filepath.Join(dir, "relay.yaml"))
}

func mustLoadFile(t *testing.T, file string) config.Config {
	t.Helper()
	cfg, err := Load(file, func(string) string { return "" }, config.Overrides{})
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

// environmentOf returns the environment for the nodes of a test: its default host in [simnet.Test], and otherwise the
// operating system.
func environmentOf(t *testing.T) Environment {
	if simnet.Of(t) == nil {
		return Environment{}
	}
	host := simnet.Of(t).Host(simnet.DefaultHost)
	host.SetLocalDelay(10 * time.Microsecond) // a trace sorts its steps by time
	return Environment{Machine: host.Machine(), Poller: simnet.Poll}
}

func mustOpen(t *testing.T, cfg config.Config) *Node {
	t.Helper()
	n, err := environmentOf(t).Open(t.Context(), cfg, "test", nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	return n
}

// clientOf returns a client for the admin API of a node without a network key.
func clientOf(t *testing.T, n *Node) *httpapi.Client {
	t.Helper()
	c, err := httpapi.NewClientWith(httpapi.Access{From: simnet.Machine(t)}, n.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func awaitFile(t *testing.T, n *Node, path, content string) {
	t.Helper()
	arrived := false
	defer func() { // a report costs too much for each poll
		if !arrived {
			t.Logf("spools: %+v", n.Spools())
		}
	}()
	nodetest.Eventually(t, path, func() (bool, string) {
		got, err := os.ReadFile(path)
		if err == nil && string(got) != content {
			t.Fatalf("%s has %q, want %q", path, got, content)
		}
		return err == nil, fmt.Sprint(err)
	})
	arrived = true
}

// mustIndex reads a state file of a node.
func mustIndex[E comparable](t *testing.T, dataDir, file, field string) *datadir.Index[E] {
	t.Helper()
	index, err := datadir.OpenIndex[E](filepath.Join(dataDir, file), field)
	if err != nil {
		t.Fatal(err)
	}
	return index
}

// mustDrop renames a file into the outbox dir/out, as a producer does. The modification time comes from the
// test's clock, which may be simulated.
func mustDrop(t *testing.T, dir, name, content string) {
	t.Helper()
	staged, now := filepath.Join(dir, "x"), time.Now()
	nodetest.MustWrite(t, staged, content)
	if err := errors.Join(os.Chtimes(staged, now, now), os.Rename(staged, filepath.Join(dir, "out", name))); err != nil {
		t.Fatal(err)
	}
}

// traceOf returns the trace of a file on all nodes.
func traceOf(t *testing.T, n *Node, name string) httpapi.Trace {
	t.Helper()
	found, err := n.overview.Trace(t.Context(), httpapi.TraceQuery{Name: name})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// mustTrace waits until the trace of a file has exactly the wanted steps.
func mustTrace(t *testing.T, n *Node, name string, want ...string) (found httpapi.Trace) {
	t.Helper()
	nodetest.Eventually(t, "trace of "+name, func() (bool, string) {
		found = traceOf(t, n, name)
		var got []string
		for _, s := range found.Steps {
			got = append(got, s.Step)
		}
		return slices.Equal(got, want), fmt.Sprintf("got %q, want %q: %+v", got, want, found)
	})
	return found
}

// putWithKey delivers a file under an idempotency key, with a token unless that is empty.
func putWithKey(t *testing.T, client *http.Client, url, token, key, content string) (status int, body string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, url, strings.NewReader(content))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Idempotency-Key", key)
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}
