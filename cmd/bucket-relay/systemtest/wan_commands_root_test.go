//go:build root && linux

package systemtest

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// mustOutput runs a command and returns its standard output.
func mustOutput(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	began := time.Now()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	t.Logf("%s took %.1f s", cmd, time.Since(began).Seconds())
	return string(out)
}

// A check needs five round trips, so it takes longer on this link than it may take on a LAN. The link loses
// no packets, because the commands make one attempt, and repeated losses can outlast any timeout.
func TestJoinAndCheckCrossTheWorstLink(t *testing.T) {
	t.Parallel()
	w := newWANWorld(t, losslessWorst())
	_, in := w.upstream()
	w.centre.startReady()
	w.centre.awaitCollector(in.id)
	server := "https://" + wan.CentreAddress + ":10088"

	invitation := mustOutput(t, w.command(w.centre, "invite", "truck", "--send", "up", "--server", server))
	dir := w.mkdir("truck")
	config := filepath.Join(dir, "relay.yaml")
	join := w.command(w.site, "join", "--config", config, "--dir", dir, "--data-dir", filepath.Join(dir, "data"), "--user", "root")
	join.Stdin = strings.NewReader(invitation)
	mustOutput(t, join)
	if text, err := os.ReadFile(config); err != nil || !strings.Contains(string(text), server) {
		t.Errorf("the configuration does not name %s: %v\n%s", server, err, text)
	}
	if counts := w.link.Counts(); counts.Up.Connects == 0 {
		t.Errorf("join did not verify the server: %+v", counts)
	}

	token := filepath.Join(w.dir, "read-token")
	w.writeToken(token, w.keyFile, time.Now().AddDate(1, 0, 0), "read")
	check := w.command(w.site, "status", "--check", "--addr", server)
	check.Env = append(check.Env, "BUCKET_RELAY_TOKEN_FILE="+token)
	if out := mustOutput(t, check); !strings.HasPrefix(out, "BUCKET-RELAY OK - centre: ") {
		t.Errorf("status --check printed %q", out)
	}
}
