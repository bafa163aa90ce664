package httpapi

import (
	"slices"
	"testing"
)

func TestStagesOfASiteAreBounded(t *testing.T) {
	t.Parallel()
	stages := []Stage{{Cluster: "no name"}, {Cluster: "work", Unfinished: -1, Failed: maxSiteFiles + 1}}
	stages = append(stages, slices.Repeat([]Stage{{Cluster: "more"}}, maxSiteQueues)...)
	got := SiteReport{Stages: stages}.Bounded().Stages
	if len(got) != maxSiteQueues || got[0] != (Stage{Cluster: "work", Failed: maxSiteFiles}) {
		t.Errorf("got %+v", got)
	}
}
