package copydir

import (
	"slices"
	"time"
)

// Dropped describes the backlog of a target that has left for good. The files stay in the directory.
type Dropped struct {
	Target string    `json:"target"`
	Files  int       `json:"files"`
	Oldest time.Time `json:"oldest"` // none of the files was found earlier
	At     time.Time `json:"at"`
}

func (d Dropped) isExpired() bool { return time.Since(d.At) >= missedTime }

func (l *ledger) addDropped(d Dropped) {
	l.storeDropped(d)
	l.pending.Dropped = append(l.pending.Dropped, d)
}

// storeDropped merges the lanes of a target. It replaces the slice, which a Status may share.
func (l *ledger) storeDropped(d Dropped) {
	all := slices.DeleteFunc(slices.Clone(l.dropped), Dropped.isExpired)
	if i := slices.IndexFunc(all, func(other Dropped) bool { return other.Target == d.Target }); i >= 0 {
		d.Files += all[i].Files
		if all[i].Oldest.Before(d.Oldest) {
			d.Oldest = all[i].Oldest
		}
		all = slices.Delete(all, i, i+1)
	}
	l.dropped = slices.Concat(all, []Dropped{d})
}
