package outbox

import (
	"io"
	"os"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// viewed has an outbox note what it shows, as queue/name=text.
func viewed(t *testing.T, o *Outbox) *[]string {
	shown := &[]string{}
	o.SetViewer(func(queue string, size int64) func(Item, *File) {
		return func(it Item, f *File) {
			text, err := io.ReadAll(f)
			if err != nil || f.Close() != nil || int64(len(text)) != size {
				t.Errorf("%d of %d bytes: %v", len(text), size, err)
			}
			*shown = append(*shown, queue+"/"+it.Name+"="+string(text))
		}
	})
	return shown
}

func TestOnlyALoneFileForOneEmptyQueueIsShown(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen(mode(intake.Rename))
	shown := viewed(t, o)
	pick := func(admit func(intake.File) intake.File, items int, names ...string) []Item {
		for _, name := range names {
			d.moveIn(name, "text")
		}
		o.Rescan()
		return mustPickWith(t, o, items, admit)
	}
	mustFinish(t, o, pick(admitAll, 2, "one of two", "two of two")...)
	pick(func(intake.File) intake.File { return send("d@x", "d@y") }, 2, "for two")
	pick(admitAll, 1, "alone")
	pick(admitAll, 1, "behind another")
	want(t, "shown", *shown, []string{theQueue + "/alone=text"})
}

func TestFileThatHasAWriterIsNotShown(t *testing.T) {
	needLinux(t)
	d := newOutboxDir(t)
	o := d.mustOpen(watched)
	shown := viewed(t, o)
	mustPickNothing(t, o)
	d.write(".half", "text")
	d.openFor(".half", os.O_WRONLY)
	d.rename(".half", "a")
	mustStay(t, o, "a", intake.HasWriter)
	want(t, "shown", *shown, []string{})
}
