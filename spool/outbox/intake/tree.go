package intake

import (
	"fmt"
	"io"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// addNewDir watches a new directory and queues an event for each entry, because files may have
// arrived before the watch existed. Subdirectories are queued in the same way.
func (f *Finder) addNewDir(r *findState, dir string) {
	if f.cfg.Excludes(dir, true) || f.isOwn(dir) {
		return
	}
	f.watchSubdir(dir)
	f.observeNewDir(r, dir+"/")
	r.checksLeft--
	d, err := f.dir.OpenDir(dir)
	if err != nil {
		return // the directory is gone, or a pass will report the error
	}
	defer func() { _ = d.Close() }()
	_ = disk.Each(d, func(e disk.Entry) error { // a pass will report any error
		r.checksLeft--
		if r.checksLeft < 0 {
			f.wantPass.Store(true) // the pass finds the remaining entries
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

func (f *Finder) reportUnwatched(err error) {
	f.ReportFallback("watch", fmt.Sprintf("cannot watch the directory (%v): only scheduled scans find new files", err))
}

// watchSubdir watches a subdirectory, up to the limit of Bounds.Watched.
func (f *Finder) watchSubdir(dir string) {
	if f.watch == nil {
		return
	}
	if err := f.watch.add(dir); err != nil {
		f.ReportFallback("watch below", fmt.Sprintf("cannot watch all subdirectories (%v): only scheduled scans find files in the unwatched ones", err))
	}
}
