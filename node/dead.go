package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// deadBox gives access to the dead letters of one outbox or inbox.
type deadBox struct {
	name          string
	each          func(context.Context, func(spool.ID, httpapi.DeadFile) error) error
	retry, remove func(context.Context, func(httpapi.DeadFile) bool) error
}

// deadBoxes returns the selected dead letters of the named spool, or of all spools if the name is "".
func (n *Node) deadBoxes(spoolName string, selects outbox.DeadSelector) (boxes []deadBox) {
	for _, r := range n.outboxes.all() {
		boxes = append(boxes, r.dead(selects))
	}
	for _, r := range n.inboxes.all() {
		boxes = append(boxes, r.dead(selects))
	}
	return slices.DeleteFunc(boxes, func(b deadBox) bool { return spoolName != "" && spoolName != b.name })
}

// dead returns the selected dead letters of an outbox.
func (r *uploaderRole) dead(selects outbox.DeadSelector) deadBox {
	matching := func(match func(httpapi.DeadFile) bool) func(outbox.Dead) bool {
		return func(d outbox.Dead) bool { return match(deadFile(r, d)) }
	}
	return deadBox{
		name: r.name,
		each: func(ctx context.Context, visit func(spool.ID, httpapi.DeadFile) error) error {
			return r.outbox.EachSelectedDead(ctx, selects, func(d outbox.Dead) error { return visit(d.ID, deadFile(r, d)) })
		},
		retry: func(ctx context.Context, match func(httpapi.DeadFile) bool) error {
			_, err := r.uploader.RetrySelected(ctx, selects, matching(match))
			return err
		},
		remove: func(ctx context.Context, match func(httpapi.DeadFile) bool) error {
			_, err := r.outbox.RemoveSelectedDead(ctx, selects, matching(match))
			return err
		},
	}
}

// ListDead implements httpapi.DeadLetters. It keeps no more than two pages in memory. Without a
// filter it reads only the dead letters of the page, and counts the others by their names.
func (n *Node) ListDead(ctx context.Context, f httpapi.DeadFilter, after string, limit int) (httpapi.DeadList, error) {
	page := deadPage{limit: min(limit, math.MaxInt/4)}
	if after != "" {
		from, err := spool.ParseID(after)
		if err != nil {
			return page.list(), fmt.Errorf("%w: after: %w", httpapi.ErrInvalid, err)
		}
		page.after = &from
	}
	if f.IDs == nil && f.Before.IsZero() && cmp.Or(f.Collector, f.Cluster, f.Code, f.Name) == "" {
		return n.listAllDead(ctx, f.Spool, page)
	}
	mayMatch, matches := deadSelector(f), f.Matcher()
	selects := func(e outbox.DeadEntry) bool {
		return mayMatch(e) && (page.after == nil || page.covers(e.ID)) // the first page counts all matches
	}
	err := n.eachDead(ctx, f.Spool, selects, func(id spool.ID, file httpapi.DeadFile) error {
		if matches(file) {
			page.add(deadEntry{id, file})
		}
		return nil
	})
	return page.list(), err
}

// listAllDead fills a page in two passes. The first pass finds the ids, and the second reads their dead letters.
func (n *Node) listAllDead(ctx context.Context, spoolName string, page deadPage) (httpapi.DeadList, error) {
	err := n.eachDead(ctx, spoolName, func(e outbox.DeadEntry) bool {
		page.add(deadEntry{id: e.ID})
		return false
	}, nil)
	list := page.list()
	if err != nil || len(list.Dead) == 0 {
		list.Dead = list.Dead[:0]
		return list, err
	}
	last := page.entries[len(list.Dead)-1].id
	var entries []deadEntry
	err = n.eachDead(ctx, spoolName, func(e outbox.DeadEntry) bool {
		return page.covers(e.ID) && compareDead(e.ID, last) <= 0
	}, func(id spool.ID, file httpapi.DeadFile) error {
		entries = append(entries, deadEntry{id, file})
		return nil
	})
	entries = firstDead(entries, len(entries))
	if len(entries) > page.limit { // dead letters were added between the passes
		entries = entries[:page.limit]
		list.More, list.Next = true, entries[page.limit-1].id.String()
	}
	list.Dead = filesOf(entries)
	return list, err
}

// deadPage collects the first dead letters after an id, in the order of compareDead.
type deadPage struct {
	after   *spool.ID // nil for the first page
	limit   int
	entries []deadEntry
	bound   *spool.ID // no higher id can be on the page; nil while that is unknown
	total   int
}

// covers reports whether a dead letter may belong on the page.
func (p *deadPage) covers(id spool.ID) bool {
	return (p.after == nil || compareDead(id, *p.after) > 0) && (p.bound == nil || compareDead(id, *p.bound) <= 0)
}

func (p *deadPage) add(e deadEntry) {
	if p.after == nil {
		p.total++
	}
	if !p.covers(e.id) {
		return
	}
	if p.entries = append(p.entries, e); len(p.entries) > 2*p.limit+1 {
		p.entries = firstDead(p.entries, p.limit+1)
		p.bound = new(p.entries[p.limit].id)
	}
}

// list sorts the entries and returns the page.
func (p *deadPage) list() httpapi.DeadList {
	p.entries = firstDead(p.entries, p.limit+1)
	list, size := httpapi.DeadList{Total: p.total}, min(len(p.entries), p.limit)
	if size > 0 && size < len(p.entries) {
		// A file that is dead in several queues has one id. The next page would skip the rest of
		// these entries, so they all move to the next page if that leaves any on this one.
		next := p.entries[size].id
		size = cmp.Or(slices.IndexFunc(p.entries, func(e deadEntry) bool { return e.id == next }), size)
		list.More, list.Next = true, p.entries[size-1].id.String()
	}
	list.Dead = filesOf(p.entries[:size])
	return list
}

func filesOf(entries []deadEntry) []httpapi.DeadFile {
	files := make([]httpapi.DeadFile, len(entries))
	for i, e := range entries {
		files[i] = e.file
	}
	return files
}

// deadSelector returns the part of a filter that needs only the directory entry. An entry without
// a name or a queue passes the corresponding test.
func deadSelector(f httpapi.DeadFilter) outbox.DeadSelector {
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
		return (e.Name == "" || hasName(httpapi.DeadFile{Name: e.Name})) &&
			(e.Queue == "" || inQueue(httpapi.DeadFile{Cluster: cluster, Collector: collector}))
	}
}

type deadEntry struct {
	id   spool.ID
	file httpapi.DeadFile
}

// compareDead orders dead letters by outbox and then by claim order.
func compareDead(a, b spool.ID) int {
	return cmp.Or(slices.Compare(a.Spool[:], b.Spool[:]), cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.Epoch, b.Epoch))
}

func firstDead(es []deadEntry, n int) []deadEntry {
	slices.SortFunc(es, func(a, b deadEntry) int { return compareDead(a.id, b.id) })
	return es[:min(n, len(es))]
}

// eachDead visits the dead letters that deadBoxes returns.
func (n *Node) eachDead(ctx context.Context, spoolName string, selects outbox.DeadSelector, visit func(spool.ID, httpapi.DeadFile) error) error {
	for _, b := range n.deadBoxes(spoolName, selects) {
		if err := b.each(ctx, visit); err != nil {
			return err
		}
	}
	return nil
}

func deadFile(r *uploaderRole, d outbox.Dead) httpapi.DeadFile {
	return httpapi.DeadFile{
		ID: d.ID.String(), Spool: r.name, Name: d.Name, Size: d.Size,
		Code: d.Reason.Code, Reason: d.Reason.Reason, Collector: d.Reason.Collector, Cluster: d.Reason.Cluster,
		Delivered: d.Reason.Delivered, Owed: d.Reason.Pending, Attempts: d.Reason.Attempts, At: d.Reason.At,
	}
}

// RetryDeadAll implements httpapi.DeadLetters.
func (n *Node) RetryDeadAll(ctx context.Context, f httpapi.DeadFilter) (httpapi.DeadChanged, error) {
	return n.changeDead(ctx, f, history.Retried, func(b deadBox, match func(httpapi.DeadFile) bool) error { return b.retry(ctx, match) })
}

// RemoveDeadAll implements httpapi.DeadLetters.
func (n *Node) RemoveDeadAll(ctx context.Context, f httpapi.DeadFilter) (httpapi.DeadChanged, error) {
	return n.changeDead(ctx, f, history.Removed, func(b deadBox, match func(httpapi.DeadFile) bool) error { return b.remove(ctx, match) })
}

// changeDead applies change to the dead letters that match a filter, in one call per spool, and
// returns the result for each.
func (n *Node) changeDead(ctx context.Context, f httpapi.DeadFilter, kind history.Kind, change func(deadBox, func(httpapi.DeadFile) bool) error) (httpapi.DeadChanged, error) {
	var done httpapi.DeadChanged
	picks, noted := noteDead(n.history, kind, f.Matcher())
	defer noted()
	picked := map[string]bool{} // true if the dead letter still exists
	for _, b := range n.deadBoxes(f.Spool, deadSelector(f)) {
		var mine []string
		err := change(b, func(file httpapi.DeadFile) bool {
			if !picks(file) {
				return false
			}
			mine = append(mine, file.ID)
			return true
		})
		for _, id := range mine {
			picked[id] = false
		}
		if err == nil {
			continue
		}
		if ctx.Err() != nil {
			return done, ctx.Err()
		}
		// After a partial failure, the dead letters that remain are the failed ones.
		if listErr := b.each(ctx, func(_ spool.ID, file httpapi.DeadFile) error {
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
	for _, id := range f.IDs {
		if _, known := picked[id]; !known {
			done.Fail(id, httpapi.ErrNotFound)
		}
	}
	return done, nil
}
