package each

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// backlog yields the unread files of an inbox, oldest first. A directory lists its files in no useful order, so the
// backlog works in rounds: it collects all files up to its limit, sorts them, and yields them. Files that arrive
// meanwhile are newer, and wait for the next round. The runner's goroutine owns it.
type backlog struct {
	finder *intake.Finder
	limit  int

	files    []unreadFile // may repeat a name, or have a file that has left the inbox
	isSorted bool         // the round has all its files
	listedAt time.Time    // when the finder had first seen every file of the round; zero until then
}

// unreadFile is the part of an intake.File that determines its place. The times are in nanoseconds since 1970.
type unreadFile struct {
	name              string
	arrived, modified int64
	event             int // rises in the order of the renames into the inbox; 0 if the finder has seen no rename
}

// compareAge orders files by arrival. The clock of a file system is coarse, so the files of a batch can have one time.
func compareAge(a, b unreadFile) int {
	return cmp.Or(cmp.Compare(a.arrived, b.arrived), cmp.Compare(a.event, b.event),
		cmp.Compare(a.modified, b.modified), cmp.Compare(a.name, b.name))
}

func (b *backlog) isEmpty() bool { return len(b.files) == 0 }

// next returns the path of the oldest file, or "" if the caller must wait for the finder.
func (b *backlog) next(ctx context.Context) (string, error) {
	if !b.isSorted {
		isComplete, err := b.collect(ctx)
		if b.isEmpty() || !isComplete {
			return "", err
		}
		slices.SortFunc(b.files, compareAge)
		b.isSorted = true
		if err != nil {
			return "", err
		}
	}
	name := b.files[0].name
	b.files = b.files[1:]
	if b.isEmpty() {
		*b = backlog{finder: b.finder, limit: b.limit}
	}
	return name, nil
}

// collect adds the files that are ready. An error completes the round, so that a directory that cannot be listed to
// its end does not hold back the files that were found.
func (b *backlog) collect(ctx context.Context) (isComplete bool, err error) {
	for more := true; more; {
		var found []*intake.File
		found, more, err = b.finder.Find(ctx, maxFoundFiles, acceptFile)
		for _, f := range found {
			b.add(f)
		}
		if err := cmp.Or(err, ctx.Err()); err != nil || len(b.files) >= b.limit {
			return true, err
		}
	}
	if b.isEmpty() || b.finder.PassHasWork() {
		return false, nil
	}
	if b.listedAt.IsZero() {
		b.listedAt = time.Now()
	}
	return !b.finder.HasSettlingSince(b.listedAt), nil
}

func (b *backlog) add(f *intake.File) {
	file := unreadFile{name: f.Name, arrived: f.Stat.Changed().UnixNano(), modified: f.Stat.MTime.UnixNano()}
	if f.WasMovedIn() {
		file.event = len(b.files) + 1
	}
	b.files = append(b.files, file)
}
