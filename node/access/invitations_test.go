package access

import (
	"errors"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// fakeInviter is a network of which only the sites are known.
type fakeInviter struct {
	Inviter
	sites []httpapi.Site
}

func (f fakeInviter) Sites() []httpapi.Site { return f.sites }

func TestInvitationCannotTakeTheNameOfASite(t *testing.T) {
	t.Parallel()
	in := Invitations{Network: fakeInviter{sites: []httpapi.Site{{Name: "shop-1"}}}}
	if err := in.checkUnused("Shop-1", nil); !errors.Is(err, httpapi.ErrConflict) {
		t.Errorf("got %v, want a conflict", err)
	}
	if err := in.checkUnused("shop-10", nil); err != nil {
		t.Error(err)
	}
}
