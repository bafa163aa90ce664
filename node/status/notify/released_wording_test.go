package notify

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

func TestAStoredProblemContinuesAlthoughItSaysCollector(t *testing.T) {
	stored := Event{Kind: "outbox", Name: "out", Reason: "cluster sales has no collectors (example file: a.csv)"}
	for reason, want := range map[string]bool{
		"cluster sales has no inboxes (example file: b.csv)": true,
		"cluster stock has no inboxes (example file: a.csv)": false,
	} {
		now := observation{Event: Event{Kind: "outbox", Name: "out", Code: spool.CodeUnclaimed, Reason: reason}, idReason: reason}
		if got := now.continues(stored); got != want {
			t.Errorf("%q continues the stored problem: got %v, want %v", reason, got, want)
		}
	}
}
