package sending

import (
	"errors"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

func TestUnmountedOutboxHasOneRemedy(t *testing.T) {
	_, r := mustStart(t)
	r.setAway(&spool.RemedyError{Err: errors.New("not mounted"), Remedy: message.Of("mount it")})
	if c := r.claimCondition(); c.Reason != "not mounted" || c.Remedy != "mount it" {
		t.Errorf("got %+v", c)
	}
}
