package node

import (
	"fmt"
	"path/filepath"
	"testing"
)

func TestTraceInAStaticNetworkNamesNoUninvolvedNode(t *testing.T) {
	dir := t.TempDir()
	cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
	mustWrite(t, filepath.Join(dir, "static.yaml"), fmt.Sprintf(
		`clusters: { c: [ { id: c1, address: 127.0.0.1, port: %d }, { id: c2, address: 127.0.0.1, port: %d } ], other: [ { id: z1, address: 127.0.0.1, port: %d } ] }`,
		freePort(t), freePort(t), freePort(t)))
	n := mustOpen(t, mustLoadFile(t, cfg.File))
	mustDrop(t, dir, "a.json", "hello")
	mustTrace(t, n, "a.json", "taken", "received", "delivered", "waiting", "unread")
	found := n.overview.Trace(t.Context(), "a.json", false)
	for _, s := range found.Steps {
		if s.Peer != "" && s.Peer != n.cfg.Name {
			t.Errorf("step %s names %q", s.Step, s.Peer)
		}
	}
	if len(found.Nodes) != 2 || found.Nodes[0].Name != "node of c2" && found.Nodes[1].Name != "node of c2" {
		t.Errorf("want this node and the node of c2, got %+v", found.Nodes)
	}
}
