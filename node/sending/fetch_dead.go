package sending

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history/deadletter"
	"github.com/bucket-relay/bucket-relay/node/history/trace"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/sidecar/fetch"
)

// sampleFetchDead counts the dead letters of the outbox's fetchers.
func (r *role) sampleFetchDead() {
	n, _ := fetch.DeadLetters{Outbox: r.path()}.Count() // sampleFetchers reports an unreadable directory
	r.fetchDead.Store(int64(n))
}

// addFetchDead adds the dead letters of the outbox's fetchers to its count, with an issue of their own.
func (s *Status) addFetchDead(n int) {
	if n == 0 {
		return
	}
	id := message.Choice("ID")
	c := spool.Stuck(spool.CodeDeadLetters, "`bucket-relay fetch` has dead letters: downloads that may be incomplete, of files that the server may no longer have",
		message.Format("%s shows the reasons and ids, and %s the path; ask the partner to send those files again, and then run %s; %s sends a file as it is",
			message.Run("dead ls"), message.Run("trace", id), message.Run("dead rm", id).With("--yes"), message.Run("dead retry", id)))
	s.Stats.Dead += n
	s.Issues = append(s.Issues, s.subject().Issue("fetch-dead", c).Affecting(n, time.Time{}))
}

// fetchDeadLetters returns the selected dead letters of the outbox's fetchers.
func (r *role) fetchDeadLetters(selects outbox.DeadSelector) deadletter.Store {
	letters := fetch.DeadLetters{Outbox: r.path()}
	isSelected := func(d fetch.DeadLetter) bool { return selects(outbox.DeadEntry{ID: d.ID, Name: d.Name}) }
	change := func(apply func(context.Context, func(fetch.DeadLetter) bool) error) func(context.Context, func(httpapi.DeadFile) bool) error {
		return func(ctx context.Context, match func(httpapi.DeadFile) bool) error {
			defer r.sampleFetchDead()
			return apply(ctx, func(d fetch.DeadLetter) bool { return isSelected(d) && match(r.fetchDeadFile(d)) })
		}
	}
	return deadletter.Store{
		Name: r.name,
		Each: func(ctx context.Context, visit func(spool.ID, httpapi.DeadFile) error) error {
			return r.eachFetchDead(ctx, func(d fetch.DeadLetter) error {
				if !isSelected(d) {
					return nil
				}
				return visit(d.ID, r.fetchDeadFile(d))
			})
		},
		Retry: change(letters.Retry), Remove: change(letters.Remove), MayBeIncomplete: true,
	}
}

// eachFetchDead visits the dead letters of the outbox's fetchers. It skips what it cannot read, which the outbox's
// status reports, so that the other dead letters can still be listed.
func (r *role) eachFetchDead(ctx context.Context, visit func(fetch.DeadLetter) error) (err error) {
	_ = fetch.DeadLetters{Outbox: r.path()}.Each(ctx, func(d fetch.DeadLetter) error {
		if err == nil {
			err = visit(d)
		}
		return err
	})
	return cmp.Or(err, ctx.Err())
}

func (r *role) fetchDeadFile(d fetch.DeadLetter) httpapi.DeadFile {
	return httpapi.DeadFile{ID: d.ID.String(), Spool: r.name, Name: d.Name, Size: d.Size, Code: d.Code, Reason: fetchDeadReason(d), At: d.At}
}

func fetchDeadReason(d fetch.DeadLetter) string {
	return "`bucket-relay fetch`: " + d.Reason + " (" + d.Code + ")"
}

// locateFetchDead adds a step for each matching dead letter of the outbox's fetchers.
func (r *role) locateFetchDead(ctx context.Context, search *trace.Search) error {
	return r.eachFetchDead(ctx, func(d fetch.DeadLetter) error {
		if !search.Wanted.Matches(d.ID, d.Name) {
			return nil
		}
		step := httpapi.Step{
			Step: httpapi.StepSetAside, Now: true, At: trace.Time(d.At), Name: d.Name, ID: d.ID.String(), Size: &d.Size, Spool: r.name,
			From: strings.TrimSuffix(d.Source, "/") + "/" + d.Name,
		}
		step.SetCondition(spool.Stuck(spool.CodeDeadLetters, fetchDeadReason(d), d.Remedy))
		search.Add(step)
		return search.CheckLimit()
	})
}
