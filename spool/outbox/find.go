package outbox

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Wanted is a file that somebody looks for: by its name, or by its id, whose text is then the name.
type Wanted struct {
	Name string
	end  string // of the names of its files in the queues; "" when it is known by its id
	head string // their beginning; "" when it is known by its name
	id   spool.ID
}

// Want returns what a text stands for. A file may be called like an id; then the id is meant.
func Want(text string) Wanted {
	if id, err := spool.ParseID(text); err == nil {
		return Wanted{Name: text, head: id.FileName(""), id: id}
	}
	return Wanted{Name: text, end: "." + spool.FlatName(text)}
}

// Is reports whether a file is the one that is looked for.
func (w Wanted) Is(id spool.ID, name string) bool {
	return w.head != "" && id == w.id || w.end != "" && name == w.Name
}

// may is Is for who knows but the name on disk, and costs next to nothing.
func (w Wanted) may(name string) bool {
	return strings.HasPrefix(name, w.head) && strings.HasSuffix(name, w.end)
}

// Place is where a file waits.
type Place struct {
	Queue string
	ID    spool.ID
	Name  string
	Since time.Time // when the outbox took it
}

// Find calls visit for each queue that a file is in. It reads the names of all that waits, and keeps
// nobody from taking files meanwhile; one that is moved meanwhile may be missed. An error of visit ends it.
func (o *Outbox) Find(ctx context.Context, want Wanted, visit func(Place) error) error {
	if err := o.enter(); err != nil {
		return err
	}
	defer o.leave()
	for _, q := range o.Queues() {
		if q.Empty() {
			continue
		}
		err := disk.Each(q.dir, func(e disk.Entry) error {
			if !want.may(e.Name) {
				return ctx.Err()
			}
			epoch, seq, name, ok := spool.CutFileName(e.Name)
			id := spool.ID{Spool: o.id, Epoch: epoch, Seq: seq}
			if !ok || !want.Is(id, name) {
				return ctx.Err()
			}
			return visit(Place{q.name, id, name, o.ids.claimedAt(epoch, seq)})
		})
		if err != nil {
			return fmt.Errorf("look for a file in queue %s: %w", q.name, err)
		}
	}
	return nil
}

// FindDead is EachDead for the dead letters that are one file.
func (o *Outbox) FindDead(ctx context.Context, want Wanted, visit func(Dead) error) error {
	return o.eachDeadOf(ctx, func(e DeadEntry) bool { return want.Is(e.ID, e.Name) }, visit)
}

// Why tells why a file lies in the outbox and was not taken, as intake.Finder.Why does.
func (o *Outbox) Why(name string) (reason string, rejected bool, since time.Time) {
	return o.finder.Why(name)
}
