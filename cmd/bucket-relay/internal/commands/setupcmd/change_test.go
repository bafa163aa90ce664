package setupcmd

import (
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// The result decides whether add exits with 1, or reports that the inbox waits for its right.
func TestFailureOfAnInboxIsRecognizedByItsStructure(t *testing.T) {
	var current httpapi.Reloaded
	for _, c := range []struct {
		failure string
		want    bool
	}{
		{current.Structures.Add(message.Format("reworded (%s)", message.InboxDir("/in"))), true},
		{current.Structures.Add(message.Format("outbox %s overlaps /in and stays closed", message.OutboxDir("/in/out"))), false},
	} {
		if got := isAboutInbox(current, c.failure, "/in"); got != c.want {
			t.Errorf("%s: got %t", c.failure, got)
		}
	}
}

func TestRemedyForAHungDirectoryNamesItsMount(t *testing.T) {
	mounts := []mount.Attached{{Point: "/mnt/a/b"}, {Point: "/mnt/a"}, {Point: "/mnt/a/b/other"}}
	for dir, want := range map[string]string{"/mnt/a/b/out": " /mnt/a/b`", "/mnt/a/bc": " /mnt/a`", "/srv/link": "findmnt"} {
		if got := hungRemedy(dir, mounts); !strings.Contains(got, want) {
			t.Errorf("%s: got %s", dir, got)
		}
	}
}

func TestMissingNodeNamesTheFileOfAnOrdinaryUser(t *testing.T) {
	own := t.TempDir() + "/relay.yaml"
	for path, want := range map[string]bool{setup.ServiceConfig: true, "chosen.yaml": false} {
		if err := explainNotConfigured(setup.ErrNotConfigured, path, own); strings.Contains(err.Error(), own) != want {
			t.Errorf("%s: got %v", path, err)
		}
	}
}
