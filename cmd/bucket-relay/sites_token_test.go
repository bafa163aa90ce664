package main

import (
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestStateOfARenewingToken(t *testing.T) {
	s := httpapi.Site{
		Name: "shop", Status: httpapi.StatusOK, Managed: httpapi.ManagedAll, TokenExpires: new(time.Now().Add(time.Hour)),
		Rights: &httpapi.SiteRights{Renews: true, State: httpapi.RightsCurrent},
	}
	if tokenCell(s) != "renews" || !strings.Contains(describeSite(s), "token renews itself") || !isUntroubled(s) {
		t.Errorf("in contact: %s; %s; untroubled: %v", tokenCell(s), describeSite(s), isUntroubled(s))
	}
	if s.Silent = true; tokenCell(s) == "renews" || isUntroubled(s) {
		t.Errorf("silent: %s; untroubled: %v", tokenCell(s), isUntroubled(s))
	}
	if s.Silent, s.Revoked = false, true; tokenCell(s) != "revoked" || !strings.Contains(describeSite(s), "token revoked") {
		t.Errorf("revoked: %s; %s", tokenCell(s), describeSite(s))
	}
}
