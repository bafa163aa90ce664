package httpapi

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
)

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
