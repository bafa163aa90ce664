//go:build shares && linux

package sharetest

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// This test needs the guest, because the hosts of .ci/workers.sh have no memory controller.
func TestWorkerOutlivesAJobThatExhaustsTheMemory(t *testing.T) {
	const unit = "bucket-relay-work@memory"
	dir := newDir(t, "/srv")
	addr := freeAddr(t)
	member := func(args ...string) *exec.Cmd {
		cmd := asAlice(t, "bucket-relay", args...)
		cmd.Env = append(cmd.Environ(), "BUCKET_RELAY_ADDR="+addr, "BUCKET_RELAY_DATA_DIR="+dir+"/data")
		return cmd
	}
	printed := func(cmd *exec.Cmd) string {
		text, err := cmd.CombinedOutput()
		return fmt.Sprint(string(text), err)
	}
	setUp := member("init", "hub", "--config", dir+"/relay.yaml", "--dir", dir, "--data-dir", dir+"/data",
		"--advertise", "127.0.0.1", "--http", addr, "--raft", freeAddr(t), "--gossip", freeAddr(t),
		"--send", "memory="+dir+"/jobs", "--collect", fmt.Sprint("done=", dir, "/done,port=", nodetest.FreePort(t)))
	if text, err := setUp.CombinedOutput(); err != nil {
		t.Fatalf("init: %v\n%s", err, text)
	}
	start(t, member("start", "--config", dir+"/relay.yaml"))
	await(t, "an invitation", func() (bool, string) {
		invitation, err := member("invite", "farm", "--work", "memory", "--send", "done").Output()
		put(t, dir, files{"invitation": string(invitation)})
		return err == nil, fmt.Sprint(err)
	})

	// tail keeps the endless line of /dev/zero in memory.
	must(t, execute("bucket-relay", "work", dir+"/invitation", "--stdout", "--tries", "1", "--start", "--",
		"sh", "-c", `[ "$RELAY_NAME" != huge ] || exec tail /dev/zero; cat`))
	t.Cleanup(func() { must(t, execute("bucket-relay", "work", dir+"/invitation", "--stop")) })
	must(t, execute("systemctl", "set-property", "--runtime", unit, "MemoryMax=200M"))
	process := func() string {
		return printed(exec.Command("systemctl", "show", "--property=MainPID,InvocationID", unit))
	}
	before := process()

	put(t, dir+"/jobs", files{"huge": "1"})
	await(t, "a failed job", func() (bool, string) {
		list := printed(member("dead", "ls", "--workers"))
		return strings.Contains(list, "huge"), list
	})
	await(t, "systemd's report of the kill", func() (bool, string) {
		log := printed(exec.Command("journalctl", "-o", "cat", "-u", unit))
		return strings.Contains(log, "OOM killer"), log
	})
	put(t, dir+"/jobs", files{"small": "2"})
	awaitFiles(t, dir+"/done", files{"small": "2"})
	if after := process(); after != before {
		t.Errorf("the service has restarted: from %s to %s", before, after)
	}
}
