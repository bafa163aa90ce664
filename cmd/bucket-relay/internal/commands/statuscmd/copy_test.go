package statuscmd

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestOlderNodeHasNoDeliveredFiles(t *testing.T) {
	const want = "3 files not queued yet; 2 not copied; 4 dropped for inboxes that have left"
	if got := copyProgress(httpapi.Copy{Files: 10, Backlog: 3, BacklogBytes: 7, Unsent: 2, Dropped: 4}, nil); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
