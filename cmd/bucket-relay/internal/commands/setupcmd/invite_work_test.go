package setupcmd

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestOnlyANewNetworkHidesTheWarningOfAnUnknownCluster(t *testing.T) {
	t.Parallel()
	first := setup.Plan{CopyDirs: []setup.Spool{{Cluster: "videos", Path: "/srv/films"}}}
	first.Keys = "key"
	unclaimed := spool.Condition{Code: spool.CodeUnclaimed}
	if !awaitsFirstInvitation(first, unclaimed) {
		t.Error("the first command of a farm warns")
	}
	later := first
	later.Seeds = []string{"n1"}
	if awaitsFirstInvitation(later, unclaimed) || awaitsFirstInvitation(first, spool.Condition{Code: spool.CodeCopy}) {
		t.Error("another warning is hidden")
	}
}
