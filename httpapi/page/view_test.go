package page

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestFullestDiskMayBelongToAnInbox(t *testing.T) {
	t.Parallel()
	s := newHealthyNetwork()
	if got := viewOf(t, s, "").Summary.Disk; got.Name != "n1" {
		t.Errorf("got the disk of %s, want the data directory of n1", got.Name)
	}
	s.nodes[2].Spools[1].Disk = &httpapi.Disk{FreeBytes: 1, SizeBytes: 1e9}
	if got := viewOf(t, s, "").Summary.Disk; got.Name != "n3" || got.Disk.FreeBytes != 1 {
		t.Errorf("got %+v on %s, want the inbox of n3", got.Disk, got.Name)
	}
}
