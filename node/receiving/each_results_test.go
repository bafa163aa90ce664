package receiving

import (
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

func TestSkippedSubdirectoriesAreReportedAtOnceIfFilesWait(t *testing.T) {
	for _, files := range []int{0, 1} {
		var s EachStatus
		s.Serving = each.Serving{IsRunning: true, IsExpected: true, Tally: each.Tally{SkipsSubdirectories: true}}
		s.Activity.Started = time.Now()
		unread := inbox.Unread{Files: files}
		if files > 0 {
			unread.Oldest = time.Now()
		}
		s = s.following(EachStatus{}, unread).withWork(unread)
		issues := s.issues(health.Subject{}, "/srv/in")
		if len(issues) != files || (s.Work.State == httpapi.WorkFailing) != (files > 0) {
			t.Fatalf("with %d files: %+v, state %s", files, issues, s.Work.State)
		}
		if files > 0 && !strings.Contains(issues[0].Remedy, "--subdirectories") {
			t.Errorf("got %+v", issues[0])
		}
	}
}

func TestUnsentResultIsStuckAndNamed(t *testing.T) {
	var s EachStatus
	s.Unsent = each.UnsentResults{Entries: 1, Example: "/srv/done/.DS_Store", IsHidden: true}
	issues := s.issues(health.Subject{}, "/srv/in")
	if len(issues) != 1 || issues[0].Status != spool.StatusStuck || !strings.Contains(issues[0].Reason, s.Unsent.Example) || issues[0].Remedy == "" {
		t.Errorf("got %+v", issues)
	}
}
