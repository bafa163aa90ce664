package receiving

import (
	"context"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/history/trace"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
)

// maxResultSteps limits the steps that a trace reports from the publications of one inbox. The latest are kept.
const maxResultSteps = 100

// locateResults adds a step for each input of `bucket-relay each` that has results or was dropped, if the search is for
// that input or for one of its results. received has the last arrival of each name that the search has found.
func (r *role) locateResults(ctx context.Context, search *trace.Search, received map[string]history.Event, queue string) error {
	if r.each.status.Load().Err != nil { // the inbox's status reports this
		return nil
	}
	isWanted := func(name string) bool { return search.Wanted.Matches(spool.ID{}, name) }
	var found []each.Publication
	err := each.Publications(ctx, r.cfg.Spool, func(p each.Publication) {
		arrival := received[p.Input]
		followsArrival := !arrival.At.IsZero() && !p.At.Before(arrival.At) // the search may be for an id, or for the sender's name
		if !followsArrival && !isWanted(p.Input) && !slices.ContainsFunc(p.Names, isWanted) {
			return
		}
		if len(found) == maxResultSteps {
			found = found[1:]
		}
		found = append(found, p)
	})
	for _, p := range found {
		step := httpapi.Step{Step: httpapi.StepDropped, At: trace.Time(p.At), Name: p.Input, Spool: string(r.cfg.ID), Queue: queue}
		if p.Files > 0 {
			step.Step = httpapi.StepResults
			step.Results = &httpapi.Results{Directory: p.Dir, Files: p.Files, Names: p.Names}
		}
		search.Add(step)
	}
	return err
}
