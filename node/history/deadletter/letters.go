package deadletter

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

var errMayBeIncomplete = httpapi.Problemf(httpapi.ErrConflict, "the download may be incomplete; check it, and retry it by its id or with --code")

// Store gives access to selected dead letters of one outbox or inbox.
type Store struct {
	Name string // of the outbox, or of the inbox's collector
	// Each visits the dead letters in any order, and stops at the first error.
	Each func(context.Context, func(spool.ID, httpapi.DeadFile) error) error
	// Retry and Remove call the given function for each dead letter, and retry or remove those for
	// which it returns true.
	Retry, Remove func(context.Context, func(httpapi.DeadFile) bool) error
	// MayBeIncomplete is set if a retry could deliver part of a file. Such dead letters are retried
	// only if the filter has their ids or their code. Otherwise their retry fails.
	MayBeIncomplete bool
	// Notes, if not nil, says what Retry and Remove have left undone on other nodes.
	Notes func() []message.Text
}

// Source is a set of outboxes or inboxes.
type Source interface {
	// DeadLetters returns one Store for each outbox or inbox. A Store reads only the dead letters
	// for whose directory entries the given selector returns true.
	DeadLetters(selects outbox.DeadSelector) []Store
}

// Config configures Letters.
type Config struct {
	Sources []Source
	// AtWorkers says that the sources have the files that have failed at their consumers. They have their own routes.
	AtWorkers bool
	// CountAtWorkers, if not nil, counts such files for the responses about other dead letters.
	CountAtWorkers func(context.Context) int
	History        *history.Log // records retries and removals; may be nil
	// CollectorNames returns the current names of the collectors. It may be nil.
	CollectorNames func() httpapi.CollectorNames
}

// Letters is the dead letters of a node. Safe for concurrent use.
type Letters struct{ cfg Config }

// New returns the dead letters of the configured sources.
func New(cfg Config) *Letters { return &Letters{cfg} }

// retry retries the dead letters that match a filter.
func (l *Letters) retry(ctx context.Context, f httpapi.DeadFilter) (httpapi.DeadChanged, error) {
	var skipped []Store
	done, err := l.change(ctx, f, history.Retried, func(store Store, match func(httpapi.DeadFile) bool) error {
		if store.MayBeIncomplete && f.IDs == nil && f.Code == "" {
			skipped = append(skipped, store)
			return nil
		}
		return store.Retry(ctx, match)
	})
	matches := f.Matcher()
	for _, store := range skipped {
		err = errors.Join(err, store.Each(ctx, func(_ spool.ID, file httpapi.DeadFile) error {
			if matches(file) {
				done.Fail(file.ID, errMayBeIncomplete)
			}
			return nil
		}))
	}
	return done, err
}

// remove removes the dead letters that match a filter.
func (l *Letters) remove(ctx context.Context, f httpapi.DeadFilter) (httpapi.DeadChanged, error) {
	return l.change(ctx, f, history.Removed, func(store Store, match func(httpapi.DeadFile) bool) error { return store.Remove(ctx, match) })
}

// change retries or removes the dead letters that match a filter. It calls the function apply once
// for each outbox or inbox, and returns the result for each dead letter.
//
// It has no timeout, and continues after a file fails. The changes are durable when it returns. When ctx
// ends, it stops between two files. An unknown id counts as a failure; a file that another caller handled
// first does not.
func (l *Letters) change(
	ctx context.Context, f httpapi.DeadFilter, kind history.Kind, apply func(Store, func(httpapi.DeadFile) bool) error,
) (httpapi.DeadChanged, error) {
	done := httpapi.DeadChanged{AtWorkers: l.countAtWorkers(ctx)}
	stores := l.stores(f.Spool, selectorOf(f))
	if f.Spool != "" && len(stores) == 0 {
		return done, message.Errorf("%w: the node has no open outbox or inbox named %.100q; %s shows the names", httpapi.ErrInvalid, f.Spool, message.Run("dead ls"))
	}
	picks, flush := recording(l.cfg.History, kind, f.Matcher())
	defer flush()
	picked := map[string]bool{} // true if the dead letter still exists
	for _, store := range stores {
		var selected []string
		err := apply(store, func(file httpapi.DeadFile) bool {
			if !picks(file) {
				return false
			}
			selected = append(selected, file.ID)
			return true
		})
		for _, id := range selected {
			picked[id] = false
		}
		if store.Notes != nil {
			done.Notes = append(done.Notes, done.Structures.AddAll(store.Notes())...)
		}
		if err == nil {
			continue
		}
		if ctx.Err() != nil {
			return done, ctx.Err()
		}
		// After a partial failure, the dead letters that remain are the failed ones.
		if listErr := store.Each(ctx, func(_ spool.ID, file httpapi.DeadFile) error {
			if _, ours := picked[file.ID]; ours {
				picked[file.ID] = true
				done.Fail(file.ID, err)
			}
			return nil
		}); listErr != nil {
			return done, errors.Join(err, listErr)
		}
	}
	for id, left := range picked {
		if !left {
			done.Done(id)
		}
	}
	errUnknownID := message.Errorf("%w: no dead letter has this id; %s lists the ids", httpapi.ErrNotFound, message.Run("dead ls"))
	for _, id := range f.IDs {
		if _, known := picked[id]; !known {
			done.Fail(id, errUnknownID)
		}
	}
	return done, nil
}

func (l *Letters) countAtWorkers(ctx context.Context) int {
	if l.cfg.CountAtWorkers == nil {
		return 0
	}
	return l.cfg.CountAtWorkers(ctx)
}

// stores returns the selected dead letters of the named spool, or of all spools if the name is "".
func (l *Letters) stores(spoolName string, selects outbox.DeadSelector) (stores []Store) {
	for _, source := range l.cfg.Sources {
		stores = append(stores, source.DeadLetters(selects)...)
	}
	return slices.DeleteFunc(stores, func(s Store) bool { return spoolName != "" && spoolName != s.Name })
}

// selectorOf returns a cheap pre-filter, which applies those conditions of a filter that can be
// checked on the directory entry alone. If an entry does not reveal the name or the queue, the
// condition on that field counts as met.
func selectorOf(f httpapi.DeadFilter) outbox.DeadSelector {
	if f.IDs != nil {
		ids := map[spool.ID]bool{}
		for _, text := range f.IDs {
			if id, err := spool.ParseID(text); err == nil {
				ids[id] = true
			}
		}
		return func(e outbox.DeadEntry) bool { return ids[e.ID] }
	}
	hasName := httpapi.DeadFilter{Name: f.Name}.Matcher()
	inQueue := httpapi.DeadFilter{Cluster: f.Cluster, Collector: f.Collector}.Matcher()
	return func(e outbox.DeadEntry) bool {
		cluster, collector, _ := strings.Cut(e.Queue, "@")
		mayHaveName := e.Name == "" || hasName(httpapi.DeadFile{Name: e.Name})
		mayBeInQueue := e.Queue == "" || inQueue(httpapi.DeadFile{Cluster: cluster, Collector: collector})
		return mayHaveName && mayBeInQueue
	}
}

// recording wraps the predicate picks. The wrapper also records a history event for each dead
// letter that it selects, which happens before that dead letter is retried or removed. The caller
// must call the second returned function to flush the last events.
func recording(log *history.Log, kind history.Kind, picks func(httpapi.DeadFile) bool) (_ func(httpapi.DeadFile) bool, end func()) {
	var events []history.Event
	flush := func() {
		log.Add(events)
		events = nil
	}
	return func(d httpapi.DeadFile) bool {
		if !picks(d) {
			return false
		}
		events = append(events, history.Event{
			At:    time.Now(),
			Kind:  kind,
			Name:  d.Name,
			ID:    d.ID,
			Size:  d.Size,
			Spool: d.Spool,
			Queue: outbox.QueueName(d.Cluster, d.Collector),
		})
		if len(events) == 256 {
			flush()
		}
		return true
	}, flush
}
