package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func TestNodeRelaysToItself(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		n := mustOpen(t, relayConfig(t, dir, "[ { match: '', cluster: c } ]"))
		name := "a b'\"ü.json"
		nodetest.MustWrite(t, filepath.Join(dir, "x"), "hello")
		if err := os.Rename(filepath.Join(dir, "x"), filepath.Join(dir, "out", name)); err != nil {
			t.Fatal(err)
		}
		awaitFile(t, n, filepath.Join(dir, "in", name), "hello")
		if st := n.Status(); !st.Ready || st.Role != httpapi.RoleStatic || st.NodeID == "" || st.Version != "test" {
			t.Errorf("status %+v", st)
		}
	})
}

func TestNodeServesItsAPI(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		n := mustOpen(t, relayConfig(t, t.TempDir(), "[ { match: '', cluster: c } ]"))
		for path, want := range map[string]string{
			"/healthz":     "",
			"/readyz":      "",
			"/v1/status":   `"role":"static"`,
			"/v1/spools":   `"kind":"inbox"`,
			"/v1/clusters": `"id":"c1"`,
			"/v1/dead":     `"dead":[]`,
			"/metrics":     "relay_",
		} {
			resp, err := simnet.Client(t).Get("http://" + n.Addr() + path)
			if err != nil {
				t.Fatal(err)
			}
			body, err := io.ReadAll(resp.Body)
			_ = resp.Body.Close()
			if err != nil || resp.StatusCode != http.StatusOK || !strings.Contains(string(body), want) {
				t.Errorf("GET %s: %d %s %v", path, resp.StatusCode, body, err)
			}
		}
	})
}

func TestReloadAppliesNewRulesAndEndsLongPolls(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '^never$', cluster: c } ]")
		n := mustOpen(t, cfg)
		nodetest.MustWrite(t, filepath.Join(dir, "out", "f"), "waits")
		nodetest.Eventually(t, "the reason", func() (bool, string) {
			s := fmt.Sprintf("%+v", n.Spools())
			return strings.Contains(s, "no rule matches"), s
		})
		c := clientOf(t, n)
		waited, was := make(chan uint64, 1), n.Table().Index
		go func() {
			table, err := c.Clusters(context.Background(), was, time.Minute)
			if err != nil {
				t.Error(err)
			}
			waited <- table.Index
		}()
		next := withRules(t, dir, "[ { match: '', cluster: c } ]")
		next.Name = "renamed"
		if fixed := n.Reload(next); len(fixed) != 1 || fixed[0] != "name" {
			t.Errorf("needs a restart for %q, want name", fixed)
		}
		awaitFile(t, n, filepath.Join(dir, "in", "f"), "waits")
		if index := <-waited; index != cfg.Table.Index+1 {
			t.Errorf("the long poll returned index %d", index)
		}
		next.Network.Static, next.Table = "", fsm.Table{} // needs a restart; the old table stays until then
		if fixed := n.Reload(next); len(fixed) != 2 || len(n.Table().Clusters) == 0 {
			t.Errorf("needs a restart for %q, and sends by %+v", fixed, n.Table())
		}
	})
}

func TestFailedOpenLeavesNothingLocked(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
		n := mustOpen(t, cfg)
		if _, err := environmentOf(t).Open(t.Context(), cfg, "test", nil); !errors.Is(err, datadir.ErrLocked) {
			t.Fatalf("second node on one data_dir: %v", err)
		}
		other := cfg
		other.DataDir = filepath.Join(dir, "other")
		if _, err := environmentOf(t).Open(t.Context(), other, "test", nil); err == nil {
			t.Fatal("second node on one inbox opened")
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		// The failed calls must have released their locks.
		again, err := environmentOf(t).Open(t.Context(), other, "test", nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := again.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

func TestAdminAPIAcceptsOnlyConfiguredHostNames(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		cfg := relayConfig(t, t.TempDir(), `'"c"'`)
		cfg.Advertise, cfg.HTTPNames = "n1.example.com", []string{"relay.example.com"}
		n := mustOpen(t, cfg)
		for host, want := range map[string]int{"relay.example.com": 200, "n1.example.com:10088": 200, "other.example.com": 403} {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.Addr()+"/v1/status", nil)
			if err != nil {
				t.Fatal(err)
			}
			req.Host, req.Close = host, true
			resp, err := simnet.Client(t).Do(req)
			if err != nil {
				t.Fatal(err)
			}
			if _ = resp.Body.Close(); resp.StatusCode != want {
				t.Errorf("%s: got %d, want %d", host, resp.StatusCode, want)
			}
		}
	})
}
