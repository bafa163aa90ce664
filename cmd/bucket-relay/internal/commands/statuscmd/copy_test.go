package statuscmd

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestUnsentFilesAreNotDone(t *testing.T) {
	const want = "5 of 10 files done, 7 B to go; 2 not copied; 4 dropped for inboxes that have left"
	if got := copyProgress(httpapi.Copy{Files: 10, Backlog: 3, BacklogBytes: 7, Unsent: 2, Dropped: 4}); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
