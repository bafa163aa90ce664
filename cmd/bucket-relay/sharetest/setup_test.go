//go:build shares && linux

package sharetest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

var printedEach = regexp.MustCompile("`((?:sudo )?bucket-relay each (\\S+) [^`]+)`")

// mustRefuse runs a command that must fail, and returns the submatches of a pattern in its output.
func mustRefuse(t *testing.T, cmd *exec.Cmd, want *regexp.Regexp) []string {
	t.Helper()
	output, err := cmd.CombinedOutput()
	found := want.FindStringSubmatch(string(output))
	if err == nil || found == nil {
		t.Fatalf("%s: want a failure with %s, got %v:\n%s", cmd, want, err, output)
	}
	return found
}

func TestRefusedInboxPrintsACommandThatWorks(t *testing.T) {
	t.Parallel()
	onEach(t, shares, func(t *testing.T, v *volume) {
		found := mustRefuse(t, asAlice(t, "bucket-relay", "init", "--advertise", "127.0.0.1", "--collect", "orders="+v.dir), printedEach)
		command, inbox := found[1], found[2]
		put(t, v.stored, files{"a.csv": "old"})
		put(t, inbox, files{"a.csv": "new", "May/empty": ""})
		put(t, inbox, files{".relay/subdirectories": ""}) // as the node of a new inbox does
		must(t, os.Chown(inbox, alice, alice))
		must(t, os.Chown(filepath.Join(inbox, ".relay"), alice, alice))

		v.unmount()
		output := start(t, asAlice(t, "sh", "-c", "exec "+command))
		await(t, "a report of the missing mount", func() (bool, string) { return strings.Contains(output(), "not mounted"), output() })
		if entries, err := os.ReadDir(v.point); err != nil || len(entries) > 0 {
			t.Errorf("the bare mount point has %v: %v", entries, err)
		}

		v.mount()
		awaitFiles(t, v.stored, files{"a.csv": "old", "a~2.csv": "new", "May/empty": ""})
		awaitFiles(t, inbox, nil)
	})
}

func TestRemedyForRootSquashWorks(t *testing.T) {
	t.Parallel()
	for _, role := range []string{"send", "copy"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			v := newVolume(t, nfs4)
			put(t, v.stored, files{"run.csv": "1"})
			must(t, os.Chmod(v.stored, 0o770))
			dir := newDir(t, "/srv")
			args := append(initArgs(t, dir), "--"+role, "runs="+v.dir+",settle=10s")
			remedy := mustRefuse(t, exec.Command("bucket-relay", args...), regexp.MustCompile(`(?s)root_squash.*(chmod [^\n]+)`))[1]
			must(t, asAlice(t, "sh", "-c", remedy).Run())
			must(t, execute("bucket-relay", args...))
			start(t, asAlice(t, "bucket-relay", "start", "--config", dir+"/relay.yaml"))
			awaitFiles(t, dir+"/in/runs", files{"run.csv": "1"})
		})
	}
}

func TestRemedyForDiskOfRootWorks(t *testing.T) {
	t.Parallel()
	onEach(t, disks, func(t *testing.T, v *volume) {
		v.unmount()
		v.options = "loop,umask=022"
		v.mount()
		dir := newDir(t, "/srv")
		args := append(initArgs(t, dir), "--send", "runs="+v.dir+"/new/out")
		option := mustRefuse(t, exec.Command("bucket-relay", args...), regexp.MustCompile(`uid=\w+`))[0]

		v.unmount()
		v.options += "," + option
		v.mount()
		must(t, execute("bucket-relay", args...))
		must(t, os.WriteFile(v.dir+"/new/out/run.csv", []byte("1"), 0o644))
		start(t, asAlice(t, "bucket-relay", "start", "--config", dir+"/relay.yaml"))
		awaitFiles(t, dir+"/in/runs", files{"run.csv": "1"})
	})
}

func TestSetupRejectsAnInboxThatTheNodeRejects(t *testing.T) {
	t.Parallel()
	v := newVolume(t, vfat)
	v.unmount()
	v.options = "loop,uid=1000,gid=1000,umask=000"
	v.mount()
	args := append(initArgs(t, newDir(t, "/srv")), "--collect", "scans="+v.dir)
	option := mustRefuse(t, exec.Command("bucket-relay", args...), regexp.MustCompile(`(?s)world-writable.*uid=alice,(umask=\d+)`))[1]

	v.unmount()
	v.options = "loop,uid=1000,gid=1000," + option
	v.mount()
	must(t, execute("bucket-relay", args...))
}

// initArgs returns the arguments with which root sets up a node of alice in dir. The node has the inbox in/runs.
func initArgs(t *testing.T, dir string) []string {
	return []string{
		"init", "--config", dir + "/relay.yaml", "--data-dir", dir + "/data", "--dir", dir, "--user", "alice", "--yes",
		"--advertise", "127.0.0.1", "--http", freeAddr(t), "--raft", freeAddr(t), "--gossip", freeAddr(t),
		"--collect", fmt.Sprint("runs,port=", nodetest.FreePort(t)),
	}
}
