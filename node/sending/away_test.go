package sending

import (
	"errors"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

func TestUnmountedOutboxHasOneRemedy(t *testing.T) {
	o, r := mustStart(t)
	d := o.dirs.currentAt(r.cfg.Spool)
	o.dirs.enter(d, stateAway, r, &spool.RemedyError{Err: errors.New("not mounted"), Remedy: message.Of("mount it")})
	if c := d.claimCondition(); c.Reason != "not mounted" || c.Remedy != "mount it" {
		t.Errorf("got %+v", c)
	}
}
