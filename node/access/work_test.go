package access

import (
	"errors"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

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
