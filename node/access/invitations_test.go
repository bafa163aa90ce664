package access

import (
	"errors"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// fakeInviter is a network of which only the sites are known.
type fakeInviter struct {
	Inviter
	sites []httpapi.Site
}

func (f fakeInviter) Sites() []httpapi.Site { return f.sites }

func (fakeInviter) Table() (fsm.Table, <-chan struct{}) {
	return fsm.Table{Grants: []fsm.Grant{{Token: "t", Site: "invited", LifetimeMS: 1}}}, nil
}

func TestInvitationCannotTakeTheNameOfASite(t *testing.T) {
	t.Parallel()
	in := Invitations{Network: fakeInviter{sites: []httpapi.Site{{Name: "shop-1"}}}}
	for name, want := range map[string]string{"Shop-1": "a site named shop-1 exists", "Invited": "an earlier invitation"} {
		if err := in.checkUnused(name, nil); !errors.Is(err, httpapi.ErrConflict) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want the conflict %q", err, want)
		}
	}
	if err := in.checkUnused("shop-10", nil); err != nil {
		t.Error(err)
	}
}
