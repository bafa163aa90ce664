package site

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
	w := Poller{beats: NewHeartbeats(time.Minute), tag: "t"}
	rejection := errors.Join(&httpapi.Problem{Status: 403}, httpapi.ErrForbidden)
	for _, want := range []string{"t", ""} {
		if err := w.recordFailure(c, httpapi.Watch{Tag: "t", Serial: "r"}, rejection); err != nil || w.tag != want {
			t.Errorf("got %v and the tag %q, want %q", err, w.tag, want)
		}
	}
}

func TestRejectedReportIsRepeatedWithBackoff(t *testing.T) {
	w := Poller{beats: NewHeartbeats(time.Minute), reports: NewReporter(time.Minute, nil)}
	for _, want := range []time.Duration{250, 500, 1000} {
		if err := w.recordFailure(nil, httpapi.Watch{Tag: "t", Serial: "r1"}, httpapi.ProblemOf(httpapi.ErrUnavailable)); err != nil {
			t.Fatal(err)
		}
		next := httpapi.Watch{Tag: w.tag, Wait: time.Minute}
		if w.attachReport(&next); next.Wait > want*time.Millisecond || next.Wait <= want*time.Millisecond/2 {
			t.Errorf("the next poll waits for %v, want about %v", next.Wait, want*time.Millisecond)
		}
	}
}
