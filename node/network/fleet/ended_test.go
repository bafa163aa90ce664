package fleet

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestEndedSiteIsNeitherCutOffNorDependsOnAKey(t *testing.T) {
	now := time.Now()
	for code, want := range map[spool.Code]int{"": 1, spool.CodeEnded: 0} {
		report := &httpapi.StoredReport{SiteReport: httpapi.SiteReport{SiteState: httpapi.SiteState{Code: code}}}
		entries := []entry{{SiteRecord: httpapi.SiteRecord{NodeID: "pod", Server: "hub", Token: "t", TokenKey: "k:removed", Silent: true, Report: report}}}
		cut := findCutOff(entries, Surroundings{Keys: []string{"k:new"}}, now)
		usage := newKeyUsage(keyring.NewRing(keyring.NewKey(now)), fsm.Table{}, []httpapi.Site{{NodeID: "pod", Token: "t"}}, entries, nil)
		if len(cut.sites) != want || len(usage.devices) != want {
			t.Errorf("code %q: %d sites are cut off and %d need a network key, want %d", code, len(cut.sites), len(usage.devices), want)
		}
	}
}
