package setupcmd

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// The result decides whether add exits with 1, or reports that the inbox waits for its right.
func TestFailureOfAnInboxIsRecognizedWithAndWithoutStructure(t *testing.T) {
	var current, released httpapi.Reloaded
	for _, c := range []struct {
		done    *httpapi.Reloaded
		failure string
		want    bool
	}{
		{&current, current.Structures.Add(message.Format("reworded (%s)", message.InboxDir("/in"))), true},
		{&current, current.Structures.Add(message.Format("outbox %s overlaps /in and stays closed", message.OutboxDir("/in/out"))), false},
		{&released, "inbox /in is not open yet: forbidden", true},
		{&released, "inbox /in2 is not open yet: forbidden", false},
	} {
		if got := isAboutInbox(*c.done, c.failure, "/in"); got != c.want {
			t.Errorf("%s: got %t", c.failure, got)
		}
	}
}
