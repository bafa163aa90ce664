package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// systemd reports a failed service if a node that it stops exits with an error.
func TestStopDuringTheStartIsNotAnError(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"in", "out"} {
		if err := os.Mkdir(filepath.Join(dir, name), 0o750); err != nil {
			t.Fatal(err)
		}
	}
	file := filepath.Join(dir, "relay.yaml")
	nodetest.MustWrite(t, file, `data_dir: data
http: 127.0.0.1:0
raft: 127.0.0.1:0
gossip: 127.0.0.1:0
uploaders: [ { spool: out, nexthop: [ { match: '', cluster: c } ] } ]
collectors: [ { cluster: c, spool: in } ]
`)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var out, log strings.Builder
	code := run(ctx, []string{"start", "--config", file}, streams{out: &out, err: &log})
	if code != 0 || !strings.Contains(log.String(), "stopped during the start") {
		t.Errorf("exit code %d, and the log:\n%s", code, log.String())
	}
}
