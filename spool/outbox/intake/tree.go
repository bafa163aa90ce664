package intake

import (
	"fmt"
	"io"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// lookInto finds what lies in a directory that is new: files that came before events were asked for. Directories in
// it take their turn as if an event had told of them.
func (f *Finder) lookInto(r *round, dir string) {
	if f.ignores(dir, true) {
		return
	}
	f.watchBelow(dir)
	r.looks--
	d, err := f.dir.OpenDir(dir)
	if err != nil {
		return // it is gone, or a pass will say why it can't be read
	}
	defer func() { _ = d.Close() }()
	_ = disk.Each(d, func(e disk.Entry) error { // likewise
		if r.looks--; r.looks < 0 {
			f.wantPass.Store(true) // which finds the rest
			return io.EOF
		}
		name := dir + "/" + e.Name
		if e.Type.IsDir() {
			name += "/"
		}
		f.events.add(name, false)
		return nil
	})
}

// watchBelow asks for events of a directory below, while there are not too many.
func (f *Finder) watchBelow(dir string) {
	if f.watch == nil {
		return
	}
	if err := f.watch.add(dir); err != nil {
		f.NoteFallback("watch below", fmt.Sprintf("not all directories can be watched: %v: files in the others are found on the schedule only", err))
	}
}
