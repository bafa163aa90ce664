package main

import (
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/assess"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/view"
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
