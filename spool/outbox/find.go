package outbox

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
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

// Result is a file whose tag has a tracking id, as the output of a worker's job has. A shared file is one Result for each
// of its queues.
type Result struct {
	Inode
	Job      spool.TrackingID
	ID       spool.ID      // zero if the file is unclaimed
	Waits    intake.Reason // why the file is unclaimed
	Dead     *Reason       // nil unless the file is a dead letter
	IsShared bool
}

// Inode identifies a file through its claim and all moves, which change its id. It is comparable.
type Inode struct {
	Name   string
	number uint64
	mtime  int64 // the number of a removed file is soon used again
}

func inodeOf(name string, st disk.Stat) Inode { return Inode{name, st.Ino, st.MTime.UnixNano()} }

// Inode never waits for the disk.
func (it Item) Inode() Inode { return inodeOf(it.Name, it.stat) }

// Results opens the files of the outbox, and returns the results among them. It misses a file that the outbox has not
// checked yet, and may miss or repeat a file that is moved during the call.
func (o *Outbox) Results(ctx context.Context, withRetained bool) (all []Result, _ error) {
	if err := o.calls.enter(); err != nil {
		return nil, err
	}
	defer o.calls.leave()
	add := func(dir disk.Dir, entry string, r Result) error {
		f, err := dir.Open(entry)
		if isNoResult(err) {
			return ctx.Err()
		}
		if err != nil {
			return err
		}
		r.Inode = inodeOf(r.Name, f.Opened())
		r.Job = spool.TrackingIDOf(f.Tag())
		if r.Job != "" {
			all = append(all, r)
		}
		return errors.Join(f.Close(), ctx.Err())
	}

	// This is the order in which files move.
	for name, why := range o.finder.Reasons(func(string) bool { return true }, math.MaxInt) {
		if err := add(o.dirs.root, name, Result{Inode: Inode{Name: name}, Waits: why}); err != nil {
			return nil, err
		}
	}
	for _, q := range o.Queues() {
		err := disk.Each(q.dir, func(e disk.Entry) error {
			epoch, seq, name, ok := spool.CutFileName(e.Name)
			if !ok || (!withRetained && q.isIn(&q.retained, keyOf(epoch, seq))) {
				return nil
			}
			it := Item{ID: spool.ID{Spool: o.id, Epoch: epoch, Seq: seq}, Name: name}
			if isQueueLink(e) {
				it.body, _ = q.bodyOf(e.Name) // the queue reports an invalid link
			}
			dir, entry := q.locate(it)
			return add(dir, entry, Result{Inode: it.Inode(), ID: it.ID, IsShared: it.Shared()})
		})
		if err != nil && !q.IsDetached() {
			return nil, err
		}
	}
	err := o.dead.eachNoWait(ctx, AllDead, func(d Dead) error {
		if d.Queue == "" {
			return nil
		}
		dir, entry := d.item.queue.locate(d.item)
		return add(dir, entry, Result{Inode: d.item.Inode(), ID: d.ID, Dead: &d.Reason, IsShared: d.item.Shared()})
	})
	return all, err
}

// isNoResult reports whether an error of opening an entry is specific to that entry.
func isNoResult(err error) bool {
	isUnusable := errors.Is(err, spool.ErrNotRegular) || errors.Is(err, spool.ErrUnsafe) || errors.Is(err, spool.ErrName)
	return errors.Is(err, fs.ErrNotExist) || isUnusable || disk.IsNotPermitted(err)
}

// RemoveUnclaimed durably deletes the named files that are still unclaimed.
func (o *Outbox) RemoveUnclaimed(files []Inode) error {
	if len(files) == 0 {
		return nil
	}
	if err := o.calls.enter(); err != nil {
		return err
	}
	defer o.calls.leave()
	defer o.Rescan()
	o.claims.mu.Lock()
	defer o.claims.mu.Unlock()
	root := o.dirs.root
	for _, f := range files {
		st, err := root.Stat(f.Name)
		if err != nil && !isNoResult(err) {
			return err
		}
		if inodeOf(f.Name, st) != f {
			continue
		}
		root.MarkUnsynced(f.Name)
		if err := disk.RemoveIfExists(root, f.Name); err != nil {
			return err
		}
	}
	return root.Sync()
}
