package sending

import (
	"fmt"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func TestFileThatExceedsTheDiskSuggestsAnotherStagingArea(t *testing.T) {
	t.Parallel()
	steps := unclaimedSteps{isCopied: true, cluster: "files", path: "/srv/A"}
	remedy := fmt.Sprint(steps.copiedRemedy(intake.Reason{Code: intake.CodeNoSpace}))
	if !strings.Contains(remedy, "--copy 'files=/srv/A' --staging DIRECTORY") {
		t.Errorf("got %s", remedy)
	}
}
