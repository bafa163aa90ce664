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

func TestTokenForWorkersHasOnePoolAndNoOtherRights(t *testing.T) {
	withScope := func(scope string) func(*httpapi.TokenRequest) {
		return func(r *httpapi.TokenRequest) { r.Scopes = append(r.Scopes, scope) }
	}
	for name, c := range map[string]struct {
		change func(*httpapi.TokenRequest)
		want   error
	}{
		"last stage":        {func(*httpapi.TokenRequest) {}, nil},
		"results":           {withScope("send:done"), nil},
		"results as jobs":   {withScope("send:videos"), httpapi.ErrInvalid},
		"second pool":       {withScope("collect:other"), httpapi.ErrInvalid},
		"every cluster":     {withScope("send:*"), httpapi.ErrInvalid},
		"admin API":         {withScope("read"), httpapi.ErrInvalid},
		"no name":           {func(r *httpapi.TokenRequest) { r.Site = "" }, httpapi.ErrInvalid},
		"long name":         {func(r *httpapi.TokenRequest) { r.Site = strings.Repeat("a", fsm.MaxWorkInvitationBytes+1) }, httpapi.ErrInvalid},
		"no option worker":  {func(r *httpapi.TokenRequest) { r.Options = nil }, httpapi.ErrInvalid},
		"renewal by itself": {func(r *httpapi.TokenRequest) { r.Renew = true }, httpapi.ErrInvalid},
	} {
		req := httpapi.TokenRequest{
			Site:    "farm",
			Scopes:  []string{"collect:videos", fsm.ScopeWork},
			Options: map[string][]string{"videos": {"worker"}},
		}
		c.change(&req)
		if err := checkWork(req); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}
