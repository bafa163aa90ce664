package delivery

import (
	"fmt"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
)

func TestJobThatIsNeverSeenRunningFailsInTheEnd(t *testing.T) {
	var l losses
	for n := 1; n <= maxLosses; n++ {
		h := &holder{to: &queue{id: fsm.CollectorID(fmt.Sprint("w", n))}}
		h.files = []*retainedFile{{}}
		l.recordAt(h)
		l.recordAt(h) // each worker counts once
		if hasFailed := h.failed > 0; hasFailed != (n == maxLosses) {
			t.Fatalf("after %d lost workers, the job has failed: %t", n, hasFailed)
		}
	}
}
