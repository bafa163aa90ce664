package systemtest

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
)

// .ci/disks.sh tests a node under systemd. Here the standard input is the table of a host that lacks the test's disk.
func TestConnectorsRejectADiskThatTheHostHasUnmounted(t *testing.T) {
	t.Parallel()
	table, in, server := filepath.Join(t.TempDir(), "mountinfo"), t.TempDir(), remotetest.FakeSFTP(t, t.TempDir())
	nodetest.MustWrite(t, table, "1 1 999:999 / / rw - ext4 /dev/other rw\n")
	nodetest.MustWrite(t, filepath.Join(in, "a"), "1")
	server.Put(t, "a", "1")
	fetch, program := crashingFetch(t, server, t.TempDir(), "", "--delete", "--remove-after", "0"), relayBinary(t)
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	for _, cmd := range []*exec.Cmd{
		fetch,
		exec.CommandContext(ctx, program, "each", in, "--", "true"),
	} {
		stdin, err := os.Open(table)
		if err != nil {
			t.Fatal(err)
		}
		cmd.Stdin = stdin
		output, err := cmd.CombinedOutput()
		if _ = stdin.Close(); err == nil || !strings.Contains(string(output), "the host has unmounted") {
			t.Errorf("%s: %v\n%s", cmd.Args[1], err, output)
		}
	}
	if _, err := os.Stat(filepath.Join(in, "a")); err != nil || len(server.Files(t)) != 1 {
		t.Errorf("a file was taken: %v, and the server has %q", err, server.Files(t))
	}
}
