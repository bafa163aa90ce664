package systemtest

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// put writes a file and its parent directories into the outbox. The content is the path.
func (o *outbox) put(path string) {
	o.t.Helper()
	at := filepath.Join(o.dir, path)
	if err := os.MkdirAll(filepath.Dir(at), 0o750); err != nil {
		o.t.Fatal(err)
	}
	if err := os.WriteFile(at, []byte(path), 0o600); err != nil {
		o.t.Fatal(err)
	}
}

// awaitFile waits until a file written by put is at the same path in the inbox.
func (in *inbox) awaitFile(path string) {
	in.t.Helper()
	nodetest.Within(in.t, waitLimit, path+" in inbox "+in.id, func() (bool, string) {
		body, err := os.ReadFile(filepath.Join(in.dir, path))
		return string(body) == path, fmt.Sprintf("%q, %v", body, err)
	})
}

// stuckFor waits until the node reports a collector as stuck, and returns "reason: remedy".
func (n *node) stuckFor(collector string) (remedy string) {
	n.w.t.Helper()
	nodetest.Within(n.w.t, waitLimit, "stuck files for "+collector, func() (bool, string) {
		var response struct {
			Spools []struct {
				Targets []struct{ Collector, Status, Reason, Remedy string }
			}
		}
		n.spools(&response)
		for _, s := range response.Spools {
			for _, t := range s.Targets {
				if t.Collector == collector && t.Status == "stuck" {
					remedy = t.Reason + ": " + t.Remedy
				}
			}
		}
		return remedy != "", fmt.Sprintf("%+v", response)
	})
	return remedy
}

// Files keep their relative paths. A collector that does not accept subdirectories gets only the
// top-level files.
func TestSubdirectoriesArePreserved(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	deep, flat := w.inbox("deep", "deep", "subdirectories: true"), w.inbox("flat", "flat")
	legacy := newLegacyCollector(t)
	w.cluster("legacy").add("legacy", legacy.port)
	out := w.outbox("out", "deep", "subdirectories: true")
	out.nexthop = "[ { match: '^flat', cluster: flat }, { match: '^legacy', cluster: legacy }, { match: '^2026/12/', cluster: deep } ]"
	up, down := w.node("up", out), w.node("down", deep, flat)
	down.startReady()
	up.startReady()

	files := []string{"2026/12/18/a.json", "2026/12/18/100% ü?.json", "2026/12/b.json"}
	for _, path := range append(slices.Clone(files), "flat/x", "flat-y", "legacy/x", "legacy-y", "2026/11/nobody") {
		out.put(path)
	}
	for _, path := range files {
		deep.awaitFile(path)
	}
	flat.awaitFile("flat-y")
	if remedy := up.stuckFor("flat"); !strings.Contains(remedy, "flat/x") || !strings.Contains(remedy, "add --collect flat --subdirectories") {
		t.Errorf("remedy %q", remedy)
	}
	if remedy := up.stuckFor("legacy"); !strings.Contains(remedy, "legacy/x") {
		t.Errorf("remedy %q", remedy)
	}
	nodetest.Within(t, waitLimit, "a file at the legacy collector", func() (bool, string) {
		_, err := os.Stat(filepath.Join(legacy.dir, "legacy-y"))
		return err == nil, fmt.Sprint(err)
	})
	legacy.check()
	if legacy.puts["legacy/x"] > 0 {
		t.Error("the legacy collector was sent a file that it would lose")
	}
	pollCommand(t, "the receipt in the trace of "+files[0], func() (bool, string) {
		got := string(up.command("trace", files[0]))
		return strings.Contains(got, "was delivered to inbox deep"), got
	})

	flat.options = []string{"subdirectories: true"}
	down.writeConfig()
	if status, body := down.httpDo(http.MethodPost, "/v1/reload", ""); status != http.StatusOK {
		t.Fatalf("reload: %d %s", status, body)
	}
	flat.awaitFile("flat/x")
	if dead := out.dead(); len(dead) > 0 {
		t.Errorf("unexpected dead letters: %s", dead)
	}
}

// The filter of a Node.js uploader can return names that contain directories.
func TestLegacyUploaderSendsPaths(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	in := w.inbox("c1", "json", "subdirectories: true")
	w.node("down", in).startReady()
	for _, path := range []string{"sub/a.json", "sub/100%.json"} {
		if err := legacyUpload(t.Context(), in.port, path, []byte(path), true); err != nil {
			t.Fatal(err)
		}
		in.awaitFile(path)
	}
	for _, path := range []string{"../out", "sub/../../out", "/etc/out", "sub//out", ".relay/out", "sub/.relay/out", "sub/%2e%2e/%2e%2e/out", "a.json/"} {
		status, _, body := in.request(http.MethodPut, path, nil, []byte("x"))
		if status != http.StatusUnprocessableEntity {
			t.Errorf("%s: %d %s", path, status, body)
		}
	}
}

func TestModeOnePicksACollectorThatAcceptsSubdirectories(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	deep, flat := w.netInbox("deep", "json", "subdirectories: true"), w.netInbox("flat", "json")
	out := w.outbox("out", "json", "subdirectories: true")
	a, b := w.member("a", out, flat), w.member("b", deep)
	bootstrapTogether(a, b)
	startAll(a, b)
	a.awaitCollectors("deep", "flat")
	a.mustSetCluster("json", "one")
	awaitEqualTables(t, waitLimit, a, b)
	for i := range 20 {
		out.put(fmt.Sprintf("2026/%d/x", i))
	}
	for i := range 20 {
		deep.awaitFile(fmt.Sprintf("2026/%d/x", i))
	}
}
