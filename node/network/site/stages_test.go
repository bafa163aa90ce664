package site

import (
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func outboxWithJobs(unfinished int) []httpapi.Spool {
	out := outboxOf(httpapi.StatusOK, 0, 0)
	out.Stages = []httpapi.Stage{{Cluster: "work", Unfinished: unfinished}}
	return []httpapi.Spool{out}
}

func TestTrickleOfJobsCostsASiteNoByte(t *testing.T) {
	idle := simulateDay(t, func(int) []httpapi.Spool { return outboxWithJobs(0) })
	busy := simulateDay(t, func(minute int) []httpapi.Spool { return outboxWithJobs(minute % minJobChange) })
	if busy.bytes != idle.bytes || idle.bytes > 1000 {
		t.Errorf("%d bytes with jobs, and %d without", busy.bytes, idle.bytes)
	}
}

func TestLargeChangesOfJobsAreReported(t *testing.T) {
	for _, tc := range []struct{ first, then, want int }{{0, 10, 10}, {1, 0, 0}, {1000, 901, 1000}, {1000, 900, 900}} {
		d := simulateDay(t, func(minute int) []httpapi.Spool {
			if minute == 0 {
				return outboxWithJobs(tc.first)
			}
			return outboxWithJobs(tc.then)
		})
		if got := d.last.Jobs.List()[0].Unfinished; got != tc.want {
			t.Errorf("%+v: reported %d", tc, got)
		}
	}
}

func TestOtherClusterAndEndOfCountingAreNews(t *testing.T) {
	reported := httpapi.Stage{Cluster: "a", AtLeast: true}
	for _, next := range []httpapi.Stage{{Cluster: "a"}, {Cluster: "b", AtLeast: true}} {
		if similarStage(reported, next) {
			t.Errorf("%+v is no news", next)
		}
	}
}

func TestReportSumsUpTheJobsOfAllOutboxes(t *testing.T) {
	report := ReportOf(httpapi.Status{}, slices.Concat(outboxWithJobs(3), outboxWithJobs(4)))
	if want := []httpapi.Stage{{Cluster: "work", Unfinished: 7}}; !slices.Equal(report.Jobs.List(), want) {
		t.Errorf("got %+v", report.Jobs.List())
	}
}

func TestPauseAndResumptionOfFewJobsAreNews(t *testing.T) {
	free := httpapi.Stage{Cluster: "a", Unfinished: 2}
	held := httpapi.Stage{Cluster: "a", Unfinished: 2, Held: 2}
	if similarStage(free, held) || similarStage(held, free) {
		t.Error("an autoscaler would not learn of the change")
	}
}
