package httpapi

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
)

func TestJobsOfASiteFollowFromItsRetainedFiles(t *testing.T) {
	account := Account{Delivered: 50, ToGo: 3, Failed: 1}
	for retained, want := range map[Retained]Jobs{
		{}:                      {},
		{Files: 34, Failed: 2}:  {Done: 16, ToGo: 35, Failed: 3},
		{Files: 99, Failed: 99}: {ToGo: 3, Failed: 51},
	} {
		if got := SiteJobs(account, retained); got != want {
			t.Errorf("with %+v: got %+v, want %+v", retained, got, want)
		}
	}
}

func TestStagesOfASiteAreBounded(t *testing.T) {
	t.Parallel()
	stages := []Stage{{Cluster: "no name"}, {Cluster: "work", Unfinished: -1, Failed: maxSiteFiles + 1}}
	for i := range maxSiteQueues {
		stages = append(stages, Stage{Cluster: fmt.Sprint("zone", i)})
	}
	got := SiteReport{Jobs: SiteStagesOf(stages)}.Bounded().Jobs.List()
	if len(got) != maxSiteQueues || got[0] != (Stage{Cluster: "work", Failed: maxSiteFiles}) {
		t.Errorf("got %+v", got)
	}
}

func TestReportKeepsEveryFieldOfAStage(t *testing.T) {
	t.Parallel()
	stages := []Stage{{Cluster: "idle"}, {Cluster: "scans", Unfinished: 3, Failed: 1}, {Cluster: "videos", AtLeast: true}}
	sent, err := json.Marshal(SiteReport{Jobs: SiteStagesOf(stages)}.Bounded())
	if err != nil {
		t.Fatal(err)
	}
	var received SiteReport
	if err := json.Unmarshal(sent, &received); err != nil || !slices.Equal(received.Jobs.List(), stages) {
		t.Errorf("got %s, %v", sent, err)
	}
}
