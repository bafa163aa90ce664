package outbox

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Query is a query for a file by name, by pattern or by id. For an id, Name holds the text of the id.
type Query struct {
	Name    string
	suffix  string // suffix of the matching queue entries; "" in a query by id
	prefix  string // prefix of the matching queue entries; "" in a query by name
	id      spool.ID
	pattern *spool.Pattern // nil unless the query is a pattern
}

// ParseQuery parses a query. Text that is a valid id is treated as an id, even if a file has that name.
// Text with wildcards is a pattern, unless its syntax is invalid.
func ParseQuery(text string) Query {
	if id, err := spool.ParseID(text); err == nil {
		return Query{Name: text, prefix: id.FileName(""), id: id}
	}
	if p, err := spool.ParsePattern(text); err == nil && spool.HasWildcards(text) {
		return Query{Name: text, pattern: &p}
	}
	return Query{Name: text, suffix: "." + spool.FlatName(text)}
}

// Pattern returns the query's pattern. ok is false for a name or an id.
func (w Query) Pattern() (p spool.Pattern, ok bool) {
	if w.pattern == nil {
		return p, false
	}
	return *w.pattern, true
}

// Matches reports whether a file matches the query.
func (w Query) Matches(id spool.ID, name string) bool {
	switch {
	case w.prefix != "": // a query by id
		return id == w.id
	case w.suffix != "": // a query by name
		return name == w.Name
	}
	return w.pattern != nil && w.pattern.Matches(name)
}

// mayMatch is a cheap pre-filter on the name of a directory entry.
func (w Query) mayMatch(name string) bool {
	return strings.HasPrefix(name, w.prefix) && strings.HasSuffix(name, w.suffix)
}

// QueuedFile is the location of a queued file.
type QueuedFile struct {
	Queue string
	ID    spool.ID
	Name  string
	Since time.Time // when the file was claimed
}

// Find calls visit for each queue entry that matches want, and stops if visit returns an error. It
// scans all queues without blocking Dequeue, so it may miss a file that is moved during the call.
func (o *Outbox) Find(ctx context.Context, want Query, visit func(QueuedFile) error) error {
	if err := o.calls.enter(); err != nil {
		return err
	}
	defer o.calls.leave()
	for _, q := range o.Queues() {
		if o.claims.inProgress.Load() == 0 && q.Empty() { // a claim counts its files only after their sync
			continue
		}
		err := disk.Each(q.dir, func(e disk.Entry) error {
			if !want.mayMatch(e.Name) {
				return ctx.Err()
			}
			epoch, seq, name, ok := spool.CutFileName(e.Name)
			id := spool.ID{Spool: o.id, Epoch: epoch, Seq: seq}
			if !ok || !want.Matches(id, name) {
				return ctx.Err()
			}
			claimed := o.origins.of(q.name, keyOf(epoch, seq)).claimed
			return visit(QueuedFile{Queue: q.name, ID: id, Name: name, Since: o.ids.claimedAt(claimed.epoch, claimed.seq)})
		})
		if err != nil {
			return fmt.Errorf("search queue %s: %w", q.name, err)
		}
	}
	return nil
}

// WaitReason returns the reason why a file in the outbox has not been claimed. See [intake.Finder.WaitReason].
func (o *Outbox) WaitReason(name string) (why intake.Reason, since time.Time) {
	return o.finder.WaitReason(name)
}
