package main

import (
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/assess"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestLateSiteIsAProblem(t *testing.T) {
	for want, site := range map[string]httpapi.Site{
		"  late: expected file missing (stock)":                 {Status: httpapi.StatusOK},
		"stuck: disk full; late: expected file missing (stock)": {Status: httpapi.StatusStuck, Reason: "disk full"},
	} {
		site.Late = []string{"stock"}
		var out strings.Builder
		view.SitesTable([]httpapi.Site{site}).Print(&out)
		if assess.IsUntroubled(site) || !strings.Contains(out.String(), want) {
			t.Errorf("want a problem with %q, got\n%s", want, &out)
		}
	}
}
