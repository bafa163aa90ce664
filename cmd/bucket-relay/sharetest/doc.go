// Package sharetest tests the program on Samba, the kernel's NFS server, vfat, exFAT, btrfs and ext4 with casefold. It
// also tests a worker's service with a memory limit. It contains only tests, which have the build tag shares.
//
// # Running
//
// The test binary boots a virtual machine with .ci/guest/run, and runs again inside it. Nothing is mounted on the host.
// The first run needs root on Debian 12 for amd64, because it installs QEMU and builds the guest's disk.
//
//	sudo make shares
//	CGO_ENABLED=0 go test -tags shares -v -run 'TestSource/nfs4' ./cmd/bucket-relay/sharetest
//
// A failed test prints the last output of its processes.
//
// # Adding a test
//
// Start the file with //go:build shares && linux. A volume (harness_volume_test.go) is a directory on a mount of its
// own. A node (harness_node_test.go) sends files from one directory to its own inbox:
//
//	func TestScan(t *testing.T) {
//		t.Parallel()
//		v := newVolume(t, smb)
//		n := startNode(t, options{source: v.dir})
//		put(t, v.stored, files{"scan.pdf": "1"})
//		awaitFiles(t, n.inbox, files{"scan.pdf": "1"})
//	}
//
// Keep these points in mind:
//
//   - The tests run as root, and the nodes as alice. testdata/prepare.sh configures the servers.
//   - All tests use the same servers, so a test that stops a server must not call t.Parallel.
//   - Only TestManual may use the node's systemd service and the default configuration.
//   - The processor is emulated, so each start of a program is costly. A condition should read files or call node.api.
//   - A slow machine must not fail a test. Assert that something took at least some time, never at most.
package sharetest
