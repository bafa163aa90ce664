package site

import (
	"maps"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// The unfinished jobs of a cluster alone cause a report when they change by minJobChange, and by one in jobChangeRatio.
// A consumer that keeps up with a trickle of files thus costs no traffic. Smaller changes travel with the next report.
const minJobChange, jobChangeRatio = 10, 10

// stagesOf sums up the jobs of all outboxes by cluster, sorted by name.
func stagesOf(spools []httpapi.Spool) (stages []httpapi.Stage) {
	sums := map[string]httpapi.Stage{}
	for _, s := range spools {
		for _, stage := range s.Stages {
			sums[stage.Cluster] = sums[stage.Cluster].Plus(stage)
		}
	}
	for _, cluster := range slices.Sorted(maps.Keys(sums)) {
		stages = append(stages, sums[cluster])
	}
	return stages
}

// similarStage reports whether the reported jobs can stand for the next ones. The end of the last job is always news,
// because an autoscaler would otherwise keep its workers.
func similarStage(reported, next httpapi.Stage) bool {
	if reported.Cluster != next.Cluster || reported.AtLeast != next.AtLeast {
		return false
	}
	isReleased := reported.Held > 0 && next.Held == 0 // the pool may have shrunk to nothing meanwhile
	return !isReleased && similarCount(reported.Unfinished, next.Unfinished) && similarCount(reported.Available(), next.Available())
}

func similarCount(reported, next int) bool {
	if next == 0 {
		return reported == 0
	}
	return max(next-reported, reported-next) < max(minJobChange, reported/jobChangeRatio)
}
