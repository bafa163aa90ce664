package deadletter

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// list returns up to limit dead letters whose ids sort after the id in the argument "after". That id
// need not exist any more. With limit 0 it only counts.
//
// It keeps no more than two pages in memory.
// Without a filter it reads only the dead letters of the page, and counts the others by
// their names.
func (l *Letters) list(ctx context.Context, f httpapi.DeadFilter, after string, limit int) (httpapi.DeadList, error) {
	page := pageBuilder{limit: min(limit, math.MaxInt/4)}
	if after != "" {
		from, err := spool.ParseID(after)
		if err != nil {
			return page.list(), fmt.Errorf("%w: after: %w", httpapi.ErrInvalid, err)
		}
		page.after = &from
	}
	if f.IDs == nil && f.Before.IsZero() && cmp.Or(f.Collector, f.Cluster, f.Stage, f.Code, f.Name) == "" {
		return l.listAll(ctx, f.Spool, page)
	}
	mayMatch := selectorOf(f)
	matches := f.Matcher()
	selects := func(e outbox.DeadEntry) bool {
		return mayMatch(e) && (page.after == nil || page.covers(e.ID)) // the first page counts all matches
	}
	err := l.each(ctx, f.Spool, selects, func(id spool.ID, file httpapi.DeadFile) error {
		if matches(file) {
			page.add(entry{id, file})
		}
		return nil
	})
	return page.list(), err
}

// listAll fills a page in two passes. The first pass finds the ids, and the second reads their dead letters.
func (l *Letters) listAll(ctx context.Context, spoolName string, page pageBuilder) (httpapi.DeadList, error) {
	err := l.each(ctx, spoolName, func(e outbox.DeadEntry) bool {
		page.add(entry{id: e.ID})
		return false
	}, nil)
	list := page.list()
	if err != nil || len(list.Dead) == 0 {
		list.Dead = list.Dead[:0]
		return list, err
	}
	last := page.entries[len(list.Dead)-1].id
	var entries []entry
	err = l.each(ctx, spoolName, func(e outbox.DeadEntry) bool {
		return page.covers(e.ID) && compareIDs(e.ID, last) <= 0
	}, func(id spool.ID, file httpapi.DeadFile) error {
		entries = append(entries, entry{id, file})
		return nil
	})
	entries = firstEntries(entries, len(entries))
	if len(entries) > page.limit { // dead letters were added between the passes
		entries = entries[:page.limit]
		list.More = true
		list.Next = entries[page.limit-1].id.String()
	}
	list.Dead = filesOf(entries)
	return list, err
}

// pageBuilder collects the first dead letters after an id, in the order of compareIDs.
type pageBuilder struct {
	after   *spool.ID // nil for the first page
	limit   int
	entries []entry
	bound   *spool.ID // no higher id can be on the page; nil while that is unknown
	total   int
}

// covers reports whether a dead letter may belong on the page.
func (p *pageBuilder) covers(id spool.ID) bool {
	return (p.after == nil || compareIDs(id, *p.after) > 0) && (p.bound == nil || compareIDs(id, *p.bound) <= 0)
}

func (p *pageBuilder) add(e entry) {
	if p.after == nil {
		p.total++
	}
	if !p.covers(e.id) {
		return
	}
	p.entries = append(p.entries, e)
	if len(p.entries) > 2*p.limit+1 {
		p.entries = firstEntries(p.entries, p.limit+1)
		p.bound = new(p.entries[p.limit].id)
	}
}

// list sorts the entries and returns the page.
func (p *pageBuilder) list() httpapi.DeadList {
	p.entries = firstEntries(p.entries, p.limit+1)
	list := httpapi.DeadList{Total: p.total}
	size := min(len(p.entries), p.limit)
	if size > 0 && size < len(p.entries) {
		// A file that is a dead letter in several queues has several entries with the same id. The
		// next page starts after an id, so a page break among those entries would skip some. They
		// all move to the next page, unless that would leave this page empty.
		next := p.entries[size].id
		size = cmp.Or(slices.IndexFunc(p.entries, func(e entry) bool { return e.id == next }), size)
		list.More = true
		list.Next = p.entries[size-1].id.String()
	}
	list.Dead = filesOf(p.entries[:size])
	return list
}

func filesOf(entries []entry) []httpapi.DeadFile {
	files := make([]httpapi.DeadFile, len(entries))
	for i, e := range entries {
		files[i] = e.file
	}
	return files
}

type entry struct {
	id   spool.ID
	file httpapi.DeadFile
}

// compareIDs orders dead letters by outbox and then by claim order.
func compareIDs(a, b spool.ID) int {
	return cmp.Or(slices.Compare(a.Spool[:], b.Spool[:]), cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.Epoch, b.Epoch))
}

func firstEntries(es []entry, n int) []entry {
	slices.SortFunc(es, func(a, b entry) int { return compareIDs(a.id, b.id) })
	return es[:min(n, len(es))]
}

// each visits the dead letters that stores returns.
func (l *Letters) each(
	ctx context.Context, spoolName string, selects outbox.DeadSelector, visit func(spool.ID, httpapi.DeadFile) error,
) error {
	for _, b := range l.stores(spoolName, selects) {
		if err := b.Each(ctx, visit); err != nil {
			return err
		}
	}
	return nil
}
