//go:build root && linux

package systemtest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// pod is the container image with volumes as Kubernetes mounts them. It has no /tmp and no list of users.
type pod struct {
	t    *testing.T
	root string
}

const imageUser = 65532

func (p pod) must(errs ...error) {
	p.t.Helper()
	if err := errors.Join(errs...); err != nil {
		p.t.Fatal(err)
	}
}

// newPod returns a pod with empty volumes /data and /inbox, and with the files in a read-only volume.
func newPod(t *testing.T, version string, files map[string]string) pod {
	p := pod{t, t.TempDir()}
	program, err := os.ReadFile(relayBinary(t))
	// A process that another test starts now would inherit the files that are open for writing. Until its exec, the
	// volume could not become read-only, and the program could not run.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	p.must(err, os.Chmod(p.root, 0o755), os.WriteFile(p.root+"/bucket-relay", program, 0o755))
	for _, volume := range []string{"/data", "/inbox"} {
		mountTmpfs(t, p.root+volume, fmt.Sprintf("size=64m,mode=2775,gid=%d", imageUser))
	}
	config := p.root + "/etc/bucket-relay"
	mountTmpfs(t, config, "size=1m,mode=755")
	p.must(os.Mkdir(filepath.Join(config, version), 0o755), os.Symlink(version, config+"/..data"))
	for name, text := range files {
		p.must(os.WriteFile(filepath.Join(config, version, name), []byte(text), 0o644), os.Symlink("..data/"+name, filepath.Join(config, name)))
	}
	p.must(unix.Mount("", config, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	return p
}

func (p pod) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(p.t.Context(), "/bucket-relay", args...)
	cmd.Dir, cmd.Env = "/", []string{"BUCKET_RELAY_DATA_DIR=/data", "BUCKET_RELAY_CONFIG=/etc/bucket-relay/node.yaml"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: p.root, Credential: &syscall.Credential{Uid: imageUser, Gid: imageUser}}
	return cmd
}

// saveBackup runs the node until it has saved a backup.
func (p pod) saveBackup() (archive []byte) {
	node := p.command("start")
	p.must(node.Start())
	defer func() { _, _ = node.Process.Kill(), node.Wait() }()
	pollCommand(p.t, "a backup", func() (bool, string) {
		var stderr strings.Builder
		save := p.command("backup", "save", "-")
		save.Stderr = &stderr
		raw, err := save.Output()
		archive = raw
		return err == nil, stderr.String()
	})
	return archive
}

// restore requires the same outcome from a dry run and from the restore.
func (p pod) restore(archive []byte, wantSuccess bool, want string, flags ...string) {
	p.t.Helper()
	for _, mode := range []string{"--dry-run=true", "--dry-run=false"} {
		cmd := p.command(append([]string{"backup", "restore", "-", mode}, flags...)...)
		cmd.Stdin = bytes.NewReader(archive)
		if out, err := cmd.CombinedOutput(); (err == nil) != wantSuccess || !strings.Contains(string(out), want) {
			p.t.Fatalf("%s: %v, want %q\n%s", cmd, err, want, out)
		}
	}
}

func TestRestoreInTheImage(t *testing.T) {
	needRoot(t)
	t.Parallel()
	key, err := os.ReadFile(newWorld(t).networkKey("key"))
	if err != nil {
		t.Fatal(err)
	}
	config := fmt.Sprintf("name: relay-0\nhttp: %s:%d\nraft: %[1]s:%[3]d\ngossip: %[1]s:%[4]d\nnetwork: { key_file: key }\ncollectors: [ { cluster: orders, spool: /inbox, address: %[1]s } ]\n",
		loopback(), freePort(t), freePort(t), freePort(t))
	files := map[string]string{"node.yaml": config, "key": string(key)}
	archive := newPod(t, "..1", files).saveBackup()

	successor := newPod(t, "..2", files)
	successor.restore(archive, true, "kept       /etc/bucket-relay/key", "--force")
	successor.saveBackup()

	newPod(t, "..3", files).restore(archive, false, "relay.log would be read-only", "--rejoin", "--start")

	frozen := newPod(t, "..4", files)
	frozen.must(unix.Mount("", frozen.root+"/data", "", unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	frozen.restore(archive, false, "read-only file system", "--rejoin")

	files["node.yaml"] += "log_level: debug\n"
	changed := newPod(t, "..5", files)
	changed.restore(archive, false, "node.yaml is read-only and differs from the backup", "--rejoin")
	changed.restore(archive, true, "the node gets it as it is", "--rejoin", "--force")
}
