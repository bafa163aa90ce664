package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// ownNode is the configuration of a fourth node. Its arguments are a directory, its three ports and a seed's port.
const ownNode = `name: mine
data_dir: %[1]s/data
http: 127.0.0.1:%[2]d
raft: 127.0.0.1:%[3]d
gossip: 127.0.0.1:%[4]d
network: { join: [127.0.0.1:%[5]d] }
collectors:
  - { cluster: mine, address: 127.0.0.1, spool: %[1]s/in }
uploaders:
  - { spool: %[1]s/out, nexthop: [ { match: '', cluster: visualize } ] }
`

// A file that is sent to a user's own node and service must reach the warehouse. This is the only standard test that
// runs the whole demo.
func TestOwnServiceJoinsTheDemo(t *testing.T) {
	tier.NoRace(t) // TestDemoLosesNothing runs the same code of the demo
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("the service is tested on linux")
	}
	d := startDemo(t, false)
	mine := t.TempDir()
	for _, dir := range []string{"in", "out"} {
		if err := os.Mkdir(filepath.Join(mine, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	config := mustWrite(t, mine, "node.yaml", fmt.Sprintf(ownNode, mine, d.port(10388), d.port(10389), d.port(10390), d.port(10090)))
	runInBackground(t, exec.Command(relayBinary(t), "start", "--config", config))
	runInBackground(t, exec.Command(relayBinary(t), "each", mine+"/in", "--out", mine+"/out", "--", "sed", `s/"host":"/&my-/`))
	file := mustWrite(t, t.TempDir(), "hello", `{"host":"me","seq":1,"time":"2026-11-26T12:00:00Z","load":[1,2,3]}`)
	await(t, time.Minute, func(ctx context.Context) error { // until the collector is registered
		out, err := exec.CommandContext(ctx, relayBinary(t), "send", "--to", "mine", "--addr", d.url(10088), file).CombinedOutput()
		if err != nil {
			return fmt.Errorf("send: %w\n%s", err, out)
		}
		return nil
	})
	await(t, time.Minute, func(context.Context) error {
		stored, err := storedReports(d.warehouse())
		if err == nil && stored["my-me"][1] != 1 {
			err = fmt.Errorf("in the warehouse %d times", stored["my-me"][1])
		}
		return err
	})
}

// runInBackground runs a command until the test ends.
func runInBackground(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	log := &lockedBuffer{}
	cmd.Stdout, cmd.Stderr = log, log
	cmd.WaitDelay = 5 * time.Second // its children may keep the pipe open
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("output of %s:\n%s", cmd.Args[0], log.tail(5000))
		}
	})
}
