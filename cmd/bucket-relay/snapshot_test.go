package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/node/network/offline"
)

// goldenSnapshot returns the snapshot that the node's tests use as a golden file.
func goldenSnapshot(t *testing.T) (path, content string) {
	t.Helper()
	path = filepath.Join("..", "..", "node", "testdata", "network.snap")
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return path, string(b)
}

const goldenContents = "network net-1 at revision 9, 2 clusters, 2 inboxes, 1 node, 2 tokens"

func TestSnapshotInspect(t *testing.T) {
	path, _ := goldenSnapshot(t)
	ends := time.UnixMilli(1_800_000_000_000).Format(view.ExpiryLayout)
	runLocal(t, "snapshot", "inspect", path).check(t, 0,
		goldenContents,
		``,
		`NODE  HTTP            NODE ID`,
		`n1    10.0.0.1:10088  id-1`,
		``,
		`CLUSTER  MODE  KEY   FAILOVER`,
		`images   key   ^(.)  1m`,
		`logs     all         default`,
		``,
		`INBOX         CLUSTER  ADDRESS         NODE  STATE`,
		`images on n1  images   10.0.0.1:10100  n1    draining`,
		`l1            logs     10.0.0.9:9000         active, separate program`,
		``,
		`TOKEN  SCOPES          ENDS              STATE`,
		`00aa   send:logs read  `+ends+`  valid`,
		`00bb   collect:logs    `+ends+`  revoked`)

	got := runLocal(t, "snapshot", "inspect", path, "--json")
	var info offline.SnapshotInfo
	if err := json.Unmarshal([]byte(got.out), &info); err != nil || info.NetworkID != "net-1" || len(info.Clusters) != 2 {
		t.Errorf("%v:\n%s", err, got.out)
	}
}

func TestSnapshotSave(t *testing.T) {
	_, content := goldenSnapshot(t)
	f := newFakeNode(t, map[string][]string{"GET /v1/snapshot": {content}})
	file := filepath.Join(t.TempDir(), "net.snap")
	got := f.runAt(t, "snapshot", "save", file)
	if got.code != 0 || !strings.HasPrefix(got.out, file+" saved, ") || !strings.HasSuffix(got.out, ": "+goldenContents+"\n") {
		t.Errorf("exit code %d:\n%s%s", got.code, got.out, got.err)
	}
	if saved, err := os.ReadFile(file); err != nil || string(saved) != content {
		t.Errorf("%v, %d bytes, want %d", err, len(saved), len(content))
	}
	if got := f.runAt(t, "snapshot", "save", "-"); got.out != content {
		t.Errorf("standard output has %d bytes, want %d", len(got.out), len(content))
	}
}

// A truncated snapshot neither replaces an existing file nor reaches standard output.
func TestSnapshotSaveKeepsTheOldFileIfTheResponseIsTruncated(t *testing.T) {
	_, content := goldenSnapshot(t)
	f := newFakeNode(t, map[string][]string{"GET /v1/snapshot": {content[:len(content)-5]}})
	file := filepath.Join(t.TempDir(), "net.snap")
	if err := os.WriteFile(file, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, to := range []string{file, "-"} {
		got := f.runAt(t, "snapshot", "save", to)
		got.check(t, 1, "")
		got.checkStderr(t, "incomplete or invalid snapshot", "nothing was written", "bad snapshot")
	}
	if kept, err := os.ReadFile(file); err != nil || string(kept) != "old" {
		t.Errorf("%q, %v", kept, err)
	}
}

func TestSnapshotRestore(t *testing.T) {
	path, content := goldenSnapshot(t)
	f := newFakeNode(t, map[string][]string{"PUT /v1/snapshot": {"409 wrong-network", ""}})
	got := f.runAt(t, "snapshot", "restore", path)
	got.check(t, 1, "")
	got.checkStderr(t, "(wrong-network)")
	f.runAt(t, "snapshot", "restore", path, "--force").check(t, 0, path+" restored: "+goldenContents)
	if !f.received("PUT /v1/snapshot "+strings.TrimSpace(content)) || !f.received("PUT /v1/snapshot?force "+strings.TrimSpace(content)) {
		t.Errorf("received %.200q", f.requests)
	}
}

func TestSnapshotRestoreWaitsForALeader(t *testing.T) {
	path, _ := goldenSnapshot(t)
	f := newFakeNode(t, map[string][]string{"PUT /v1/snapshot": {"503 not-in-network", "503 no-leader", ""}})
	f.runAt(t, "snapshot", "restore", path).check(t, 0, path+" restored: "+goldenContents)
}
