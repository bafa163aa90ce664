package sending

import (
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/history/trace"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/fetch"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func TestFetcherIssues(t *testing.T) {
	now := time.Now()
	old := now.Add(-connector.StuckAfter)
	problem := func(cause remote.Cause, since time.Time) fetch.Problem {
		return fetch.Problem{Cause: cause, Reason: "why", Remedy: "how", Since: since}
	}
	for name, c := range map[string]struct {
		status    fetch.Status
		isRunning bool
		want      spool.Status
		reason    string
	}{
		"healthy":          {fetch.Status{IsService: true}, true, spool.StatusOK, ""},
		"stopped":          {fetch.Status{IsService: true, Blocked: problem(remote.Unreachable, now)}, false, spool.StatusStuck, "is not running"},
		"a single run":     {fetch.Status{}, false, spool.StatusOK, ""},
		"between two runs": {fetch.Status{Due: now.Add(time.Hour)}, false, spool.StatusOK, ""},
		"a long run":       {fetch.Status{Due: old}, true, spool.StatusOK, ""},
		"missed runs":      {fetch.Status{Due: old}, false, spool.StatusStuck, "has missed two runs"},
		"a failed run":     {fetch.Status{Blocked: problem(remote.Credentials, now)}, false, spool.StatusStuck, "is blocked: why"},
		"a short outage":   {fetch.Status{Blocked: problem(remote.Unreachable, now)}, true, spool.StatusWaiting, "is blocked: why"},
		"a long outage":    {fetch.Status{Blocked: problem(remote.Unreachable, old)}, true, spool.StatusStuck, "is blocked: why"},
		"failed files":     {fetch.Status{Failed: fetch.Files{Count: 2, Example: "a\n", Problem: problem(remote.Denied, now)}}, true, spool.StatusStuck, `fails for "a\n" and 1 more: why`},
		"a slow upload":    {fetch.Status{NotReady: fetch.Files{Count: 1, Example: "a", Problem: problem("", now)}}, true, spool.StatusOK, ""},
		"no done file":     {fetch.Status{NotReady: fetch.Files{Count: 1, Example: "a", Problem: problem("", old)}}, true, spool.StatusWaiting, `waits for "a": why`},
	} {
		c.status.Source = "s3://orders/new files/"
		got := health.Worst(fetcherIssues(health.Subject{}, "/srv/out", fetch.Fetcher{Status: c.status, IsRunning: c.isRunning}))
		offersRetiring := strings.HasSuffix(got.Remedy, "`bucket-relay fetch 's3://orders/new files/' --out /srv/out --retire`")
		if got.Status != c.want || !strings.HasSuffix(got.Reason, c.reason) || offersRetiring != (!c.isRunning && !got.OK()) {
			t.Errorf("%s: got %+v, want %s: %s", name, got.Condition, c.want, c.reason)
		}
	}
}

func TestUnfinishedWorkOfAFetcherAges(t *testing.T) {
	now := time.Now()
	old, older := now.Add(-connector.StuckAfter), now.Add(-2*connector.StuckAfter)
	left := fetch.Files{Count: 1, Example: "a", Problem: fetch.Problem{Reason: "why", Remedy: "how", Since: older}}
	for name, c := range map[string]struct {
		fetcher fetch.Fetcher
		want    spool.Status
	}{
		"a round makes progress":       {fetch.Fetcher{IsRunning: true, LastProgress: now}, spool.StatusOK},
		"a round is slow":              {fetch.Fetcher{IsRunning: true, LastProgress: old}, spool.StatusWaiting},
		"a round hangs":                {fetch.Fetcher{IsRunning: true, LastProgress: older}, spool.StatusStuck},
		"every run is killed":          {fetch.Fetcher{Status: fetch.Status{Starts: 2, FirstStart: older}}, spool.StatusStuck},
		"a run follows a killed one":   {fetch.Fetcher{IsRunning: true, Status: fetch.Status{Starts: 2, FirstStart: older}}, spool.StatusOK},
		"a part was delivered":         {fetch.Fetcher{Status: fetch.Status{Partial: left}}, spool.StatusWaiting},
		"many rounds leave a file":     {fetch.Fetcher{IsRunning: true, Status: fetch.Status{NotReady: left, LastRound: now}}, spool.StatusStuck},
		"a daily round leaves a file":  {fetch.Fetcher{IsRunning: true, Status: fetch.Status{NotReady: left, LastRound: older}}, spool.StatusWaiting},
		"a daily run leaves a file":    {fetch.Fetcher{Status: fetch.Status{NotReady: left, LastRound: older, Due: now.Add(time.Hour)}}, spool.StatusWaiting},
		"the only run has left a file": {fetch.Fetcher{Status: fetch.Status{NotReady: left, LastRound: older}}, spool.StatusStuck},
	} {
		got := health.Worst(fetcherIssues(health.Subject{}, "/srv/out", c.fetcher))
		if got.Status != c.want || !got.OK() && (got.Remedy == "" || got.Since.IsZero()) {
			t.Errorf("%s: got %+v, want %s", name, got.Condition, c.want)
		}
	}
}

func TestFetcherContradictsDoneFiles(t *testing.T) {
	sample := fetcherSample{fetchers: []fetch.Fetcher{{IsRunning: true}}}
	for ready, want := range map[intake.Readiness]spool.Status{intake.Auto: spool.StatusOK, intake.DoneFile: spool.StatusStuck} {
		if statuses, issues := sample.describe(health.Subject{}, "/srv/out", ready); statuses[0].Condition().Status != want || health.Worst(issues).Status != want {
			t.Errorf("ready: %s: got %+v, want %s", ready, issues, want)
		}
	}
}

func TestOriginOfAClaim(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	origins := []fetch.Origin{{Name: "first", Size: 1, At: at(10)}, {Name: "second", Size: 2, At: at(20)}}
	for _, c := range []struct {
		claim trace.Claim
		want  string
	}{
		{trace.Claim{At: at(9)}, ""},
		{trace.Claim{At: at(11)}, "first"},
		{trace.Claim{At: at(21), Size: new(int64(2))}, "second"},
		{trace.Claim{At: at(21), Size: new(int64(1))}, ""}, // another producer has used the name
	} {
		got := ""
		for _, o := range originOf(c.claim, origins) {
			got += o.Name
		}
		if got != c.want {
			t.Errorf("%+v: got %q, want %q", c.claim, got, c.want)
		}
	}
}
