package statuscmd

import (
	"slices"
	"strings"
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

func TestWaitPrintsTheInboxesThatItCouldNotAsk(t *testing.T) {
	unasked := slices.Repeat([]httpapi.UnaskedInbox{{Name: "files on b", Reason: "refused\x1b"}}, maxUnasked+2)
	var out strings.Builder
	new(waiting).print(&out, waitResult{Directories: []httpapi.WaitedDirectory{{Unasked: unasked}}})
	got := out.String()
	named := strings.Count(got, "could not ask the inbox files on b whether it has lost files: refused")
	if named != maxUnasked || !strings.Contains(got, "2 further inboxes") || strings.Contains(got, "\x1b") {
		t.Errorf("got %q", got)
	}
}
