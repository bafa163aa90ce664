//go:build unix

package setup

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// The test changes the process's umask, so it is not parallel. Only root can give files away.
func TestModesAndOwnersIgnoreTheUmask(t *testing.T) {
	dir := t.TempDir()
	defer syscall.Umask(syscall.Umask(0o077))
	p := sitePlan(dir)
	caller, node := os.Geteuid(), os.Geteuid()
	if tier.IsRoot(t) {
		node = 4242
		p.Owner = &userdb.User{UID: node, GID: node}
	}
	mustApply(t, p)
	for path, want := range map[string]struct {
		mode fs.FileMode
		uid  int
	}{
		"etc": {0o755, caller}, "etc/relay.yaml": {0o640, caller}, "etc/token": {0o600, node}, "data": {0o750, node},
		"srv/out": {0o755, caller}, "srv/out/tracking": {0o755, node}, "srv/in/truck-17": {0o755, node},
	} {
		info, err := os.Stat(filepath.Join(dir, path))
		if err != nil {
			t.Fatal(err)
		}
		stat := info.Sys().(*syscall.Stat_t)
		if info.Mode().Perm() != want.mode || int(stat.Uid) != want.uid || path == "etc/relay.yaml" && caller == 0 && int(stat.Gid) != node {
			t.Errorf("%s has mode %v and owner %d:%d, want %+v", path, info.Mode(), stat.Uid, stat.Gid, want)
		}
	}
}
