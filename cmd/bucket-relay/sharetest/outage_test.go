//go:build shares && linux

package sharetest

import (
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// This test stops the servers, so it is not parallel.
func TestFilesArriveOnceAfterServerRestart(t *testing.T) {
	nodes := map[*volume]*node{}
	for _, k := range shares {
		v := newVolume(t, k)
		nodes[v] = startNode(t, options{source: v.dir})
		nodes[v].pause()
		put(t, v.stored, files{"before": "1"})
	}
	for _, n := range nodes {
		n.awaitQueued(1)
	}
	must(t, execute("systemctl", "stop", "smbd", "nfs-server"))
	for v, n := range nodes {
		put(t, v.stored, files{"during": "2"})
		n.resume()
	}
	must(t, execute("systemctl", "start", "smbd", "nfs-server"))
	for v, n := range nodes {
		n.awaitDelivered(files{"before": "1", "during": "2"})
		awaitFiles(t, v.stored, nil)
	}
}

// A disk is unplugged, and a share is unmounted.
func TestOutboxContinuesOnNewMount(t *testing.T) {
	t.Parallel()
	onEach(t, []kind{smb, nfs4, vfat, exfat}, func(t *testing.T, v *volume) {
		n := startNode(t, options{source: v.dir})
		n.pause()
		put(t, v.stored, files{"before": "1"})
		n.awaitQueued(1)
		if v.isShare() {
			v.unmount()
		} else {
			v.unplug()
		}
		n.awaitOutbox("a report of the missing mount", func(s httpapi.Spool) bool { return s.Status != "ok" && strings.Contains(s.Reason+s.Remedy, "mount") })
		v.mount()
		put(t, v.stored, files{"after": "2"})
		n.awaitQueued(2)
		n.resume()
		n.awaitDelivered(files{"before": "1", "after": "2"})
	})
}

func TestNewMountRepeatsNoCopy(t *testing.T) {
	t.Parallel()
	onEach(t, []kind{smbNoInodes, vfat}, func(t *testing.T, v *volume) {
		put(t, v.stored, files{"before": "1"})
		n := startNode(t, options{source: v.dir, copies: true})
		n.awaitDelivered(files{"before": "1"})
		v.unmount()
		v.mount()
		put(t, v.stored, files{"after": "2"})
		n.awaitDelivered(files{"before": "1", "after": "2"})
	})
}
