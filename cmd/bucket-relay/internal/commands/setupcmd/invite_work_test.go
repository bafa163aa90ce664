package setupcmd

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestResultsOptionIsRecommendedUnlessAnInboxHasItOrIsAWorker(t *testing.T) {
	t.Parallel()
	other := httpapi.Spool{Inbox: &httpapi.InboxCounts{Cluster: "other"}, Options: []string{"results"}}
	for option, want := range map[string]bool{"results": false, "worker": false, "replace": true} {
		inbox := httpapi.Spool{Inbox: &httpapi.InboxCounts{Cluster: "done"}, Options: []string{option}}
		if got := lacksResultsOption([]httpapi.Spool{other, inbox}, "done"); got != want {
			t.Errorf("%s: got %t", option, got)
		}
	}
}
