package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// The exit code stays 0.
func TestCheckIsNotValidWithAnUnusableDirectory(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "relay.yaml")
	nodetest.MustWrite(t, file, "data_dir: data\nhttp: 127.0.0.1:0\nraft: 127.0.0.1:0\ngossip: 127.0.0.1:0\ncollectors: [ { cluster: c, spool: in } ]\n")
	if err := os.Mkdir(filepath.Join(dir, "in"), 0o500); err != nil {
		t.Fatal(err)
	}
	args := []string{"check", "--config", file}
	if tier.IsRoot(t) {
		args = append(args, "--user", "nobody")
	}
	var out, warnings bytes.Buffer
	code := run(t.Context(), args, streams{out: &out, err: &warnings})
	if code != 0 || !strings.Contains(warnings.String(), "cannot read and write "+filepath.Join(dir, "in")) || !strings.Contains(out.String(), "is not ready to run") {
		t.Errorf("exit code %d\n%s%s", code, &warnings, &out)
	}
}
