package main

import (
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/assess"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestStateOfARenewingToken(t *testing.T) {
	s := httpapi.Site{
		Name: "shop", Status: httpapi.StatusOK, Managed: httpapi.ManagedAll, TokenExpires: new(time.Now().Add(time.Hour)),
		Rights: &httpapi.SiteRights{Renews: true, State: httpapi.RightsCurrent},
	}
	if view.TokenCell(s) != "renews" || !strings.Contains(view.DescribeSite(s), "token renews itself") || !assess.IsUntroubled(s) {
		t.Errorf("in contact: %s; %s; untroubled: %v", view.TokenCell(s), view.DescribeSite(s), assess.IsUntroubled(s))
	}
	if s.Silent = true; view.TokenCell(s) == "renews" || assess.IsUntroubled(s) {
		t.Errorf("silent: %s; untroubled: %v", view.TokenCell(s), assess.IsUntroubled(s))
	}
	if s.Silent, s.Revoked = false, true; view.TokenCell(s) != "revoked" || !strings.Contains(view.DescribeSite(s), "token revoked") {
		t.Errorf("revoked: %s; %s", view.TokenCell(s), view.DescribeSite(s))
	}
}

func TestRevocationNamesTheMembersThatLackIt(t *testing.T) {
	t.Parallel()
	f := newFakeNode(t, map[string][]string{
		"POST /v1/sites/revoke": {`{"sites":[{"name":"shop-1","tokens":["a1"]}]}`},
		"DELETE /v1/tokens/a1":  {`{}`},
		"GET /v1/problems": {`{"problems":[{"kind":"member","name":"n2","reason_code":"absent","reason":"member n2 is down","remedy":"start n2"},
			{"kind":"node","name":"n1","reason_code":"disk","reason":"the disk is full"}]}`},
	})
	for _, args := range [][]string{{"sites", "revoke", "shop-1"}, {"token", "revoke", "a1"}} {
		got := f.runAt(t, args...)
		got.checkStderr(t, "get the revocation only when", "member n2 is down; start n2")
		if got.code != 0 || strings.Contains(got.err, "disk") {
			t.Errorf("%v: %+v", args, got)
		}
	}
}
