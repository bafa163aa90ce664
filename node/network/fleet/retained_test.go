package fleet

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestRetainedFilesOfASiteAgeAndAreNoBacklog(t *testing.T) {
	now := time.Now()
	state := httpapi.SiteState{Status: httpapi.StatusOK, Retained: httpapi.Retained{Files: 5, OldestS: 120, Failed: 9}}
	report := httpapi.SiteReport{SiteState: state, Spools: []httpapi.SiteSpool{{Kind: httpapi.KindOutbox, SiteState: state}}}
	e := entry{SiteRecord: httpapi.SiteRecord{Report: &httpapi.StoredReport{SiteReport: report.Bounded(), At: now.Add(-time.Minute)}}}
	want := httpapi.Retained{Files: 5, OldestS: 180, Failed: 5}
	if s := e.site("van", now); s.Retained != want || s.Spools[0].Retained != want || s.Backlog != 0 || s.Oldest != nil {
		t.Errorf("got %+v", s)
	}
}
