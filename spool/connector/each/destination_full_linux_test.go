package each_test

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
)

func TestDestinationHoldsFilesWhileItsDiskIsFull(t *testing.T) {
	tier.Full(t)
	tier.NoRace(t)
	onSmallDisk := func(start startServer) startServer {
		return func(t testing.TB, root string) *remotetest.Server {
			if os.Geteuid() != 0 || os.Getenv("BUCKET_RELAY_SSHD") == "" {
				t.Skip("needs root and the real servers; see .ci/with-programs")
			}
			must(t, syscall.Mount("tmpfs", root, "tmpfs", 0, "size=2m"))
			t.Cleanup(func() { must(t, syscall.Unmount(root, syscall.MNT_DETACH)) })
			return start(t, root)
		}
	}
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		holdsAllFiles(t, s, remote.Full, "free up space", func() func() {
			filler := filepath.Join(filepath.Dir(s.Root), "filler")
			if os.WriteFile(filler, make([]byte, 3<<20), 0o600) == nil {
				t.Fatal("the disk is not full")
			}
			return func() { must(t, os.Remove(filler)) }
		})
	}, map[string]startServer{"versitygw": onSmallDisk(remotetest.VersityWithoutXattrs), "OpenSSH": onSmallDisk(remotetest.OpenSSH)})
}
