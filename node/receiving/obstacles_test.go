package receiving

import (
	"fmt"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

func TestEachKindOfObstacleIsExplained(t *testing.T) {
	issue := obstacleIssue(health.Subject{}, []inbox.Obstacle{
		{Reason: "docs is closed", Remedy: "open it"},
		{Reason: "mail is closed", Remedy: "open it"},
		{Reason: "photos is a mount", Remedy: "unmount it"},
	})
	text := fmt.Sprintf("%+v", issue)
	for _, want := range []string{"docs is closed", "open it", "photos is a mount", "unmount it", "3 entries"} {
		if !strings.Contains(text, want) {
			t.Errorf("%s lacks %q", text, want)
		}
	}
}
