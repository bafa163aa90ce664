package statuscmd

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestNewerVersionFailsOnlyAStrictVerification(t *testing.T) {
	for _, v := range []httpapi.Verification{
		{Uncompared: 1},
		{Inboxes: []httpapi.VerifiedInbox{{Different: map[string]int{"changing": 1}}}},
	} {
		state := httpapi.Waited{Directories: []httpapi.WaitedDirectory{{Outcome: httpapi.WaitDelivered, Verification: &v}}}
		if plain, strict := checkDelivered(state, false), checkDelivered(state, true); plain != nil || strict == nil {
			t.Errorf("%+v: got %v, and with --strict %v", v, plain, strict)
		}
	}
}
