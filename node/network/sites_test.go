package network

import (
	"errors"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// The connection of the first poll may be older than the node's certificate.
func TestRejectedReportIsRepeatedOnceOnANewConnection(t *testing.T) {
	c, err := httpapi.NewClient("127.0.0.1:1") // never dialed
	if err != nil {
		t.Fatal(err)
	}
	w := watcher{beats: newHeartbeats(time.Minute), tag: "t"}
	rejection := errors.Join(&httpapi.Problem{Status: 403}, httpapi.ErrForbidden)
	for _, want := range []string{"t", ""} {
		if err := w.recordFailure(c, httpapi.Watch{Tag: "t", Serial: "r"}, rejection); err != nil || w.tag != want {
			t.Errorf("got %v and the tag %q, want %q", err, w.tag, want)
		}
	}
}
