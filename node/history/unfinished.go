package history

import (
	"context"
	"errors"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Unfinished returns the files of an outbox whose latest job or delivery an operator has cancelled, dropped or removed, with
// their sizes by name. It reads the whole history, and knows only the files that are still in it.
func (l *Log) Unfinished(ctx context.Context, outbox string) (sizes map[string]int64, _ error) {
	if !l.Keeps() {
		return nil, errors.New("only the history knows which archived files are unfinished, and this node keeps none")
	}
	if err := l.flush(ctx); err != nil {
		return nil, err
	}
	sizes = map[string]int64{}
	latest := map[string]uint64{} // the seq of each name in sizes
	record := func(e Event) {
		id, err := spool.ParseID(e.ID)
		if err != nil || e.Spool != outbox || id.Seq < latest[e.Name] {
			return
		}
		if (e.Kind == Discarded || e.Kind == Removed) && !e.Superseded {
			sizes[e.Name] = e.Size
			latest[e.Name] = id.Seq
		} else {
			delete(sizes, e.Name)
			delete(latest, e.Name)
		}
	}
	var text []byte
	for _, segment := range l.files.all() {
		var err error
		text, err = readSegment(l.files.path(segment.number), text)
		if err != nil && !l.files.wasRemoved(segment.number, err) {
			return nil, err
		}
		for _, e := range eventsOf(text, appendQuoted([]byte(`"spool":`), outbox), func(Event) bool { return true }, len(text)) {
			record(e)
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
	}
	return sizes, nil
}
