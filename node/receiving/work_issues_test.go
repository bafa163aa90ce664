package receiving

import (
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

func issuesAtWork(s EachStatus) []health.Issue {
	s.isWorker = true
	s = s.following(EachStatus{}, inbox.Unread{}).withWork(inbox.Unread{})
	var subject health.Subject
	return issuesOfWork(subject, slices.Concat(s.issues(subject, "in"), s.trackingIssues(subject, "in")), "127.0.0.1:1", "data")
}

// The node opens a moment before the runner does.
func TestResumedDirectoryOfWorkIsNoProblem(t *testing.T) {
	for _, counts := range []each.Counts{{Waiting: 1}, {Taken: 1}, {Outputs: 1}} {
		if got := issuesAtWork(EachStatus{Counts: counts, Serving: each.Serving{IsExpected: true}}); len(got) > 0 {
			t.Errorf("with %+v, the issues are %+v", counts, got)
		}
	}
}

func TestIssuesOfWorkNameItsCommands(t *testing.T) {
	s := running(0)
	s.Dead = 1
	s.Retries = each.RetryStatus{Files: 1, IsCommand: true, Oldest: "a.mov", Reason: "exit code 1"}
	var texts string
	for _, issue := range issuesAtWork(s) {
		texts += issue.Reason + ": " + issue.Remedy + "\n"
	}
	for _, want := range []string{"`bucket-relay work` will retry", "dead ls --workers", "dead retry ID --workers", "dead rm --all --yes --addr 127.0.0.1:1", "DATA_DIR set to data"} {
		if !strings.Contains(texts, want) || strings.Contains(texts, "each`") {
			t.Errorf("want %q and no mention of each in:\n%s", want, texts)
		}
	}
}
