package tables

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestCollectingSitesGetTheGrantsOfAdoptedSites(t *testing.T) {
	index := newGrantIndex([]fsm.Grant{{Token: "adopted", Withdrawn: []string{httpapi.ScopeUnknown}}, {Token: "unchanged"}})
	got := index.visibleTo(scope{collects: collectedBy(httpapi.Caller{Collects: []string{"alarms"}})}).grants
	if len(got) != 1 || got[0].Token != "adopted" {
		t.Errorf("the site gets %+v", got)
	}
}
