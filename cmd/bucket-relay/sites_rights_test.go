package main

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/assess"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestSitesSaysWhichSitesNeedAStep(t *testing.T) {
	current, pending := &httpapi.SiteRights{State: httpapi.RightsCurrent}, &httpapi.SiteRights{State: httpapi.RightsPending}
	for _, tc := range []struct {
		site httpapi.Site
		want string
		lags bool
	}{
		{httpapi.Site{}, "-", false},
		{httpapi.Site{Verified: true}, "pending", false},
		{httpapi.Site{Rights: current, Managed: httpapi.ManagedAll}, "current", false},
		{httpapi.Site{Rights: pending, Managed: httpapi.ManagedAll}, "pending", true},
		{httpapi.Site{Rights: current, Managed: httpapi.ManagedAll, Unopened: []string{"send:a"}}, "pending", true},
		{httpapi.Site{Rights: current, Managed: httpapi.ManagedToken}, "no-base-dir", false},
		{httpapi.Site{Rights: current, Managed: httpapi.ManagedToken, Unopened: []string{"send:a"}}, "no-base-dir", true},
		{httpapi.Site{Rights: current, Managed: httpapi.ManagedOff, Unopened: []string{"send:a"}}, "opted-out", false},
		{httpapi.Site{Rights: current, Managed: httpapi.ManagedAll, Overridden: []string{"b"}}, "overridden", false},
		{httpapi.Site{Rights: current, Managed: httpapi.ManagedOff, Overridden: []string{"b"}}, "overridden", false},
	} {
		tc.site.Token = "1"
		if got, _ := tc.site.RightsState(); got != tc.want || assess.LagsBehind(tc.site) != tc.lags {
			t.Errorf("%+v: got %s and %v, want %s and %v", tc.site, got, assess.LagsBehind(tc.site), tc.want, tc.lags)
		}
	}
}
