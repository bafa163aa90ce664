package copydir

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/sidecar"
	"github.com/bucket-relay/bucket-relay/spool/sidecar/remote"
)

// Repeats returns the sorted names of the present files that a new outbox sends if it gets a log of the given time. It
// reads no file, so sizes and modification times decide which files have changed.
func Repeats(ctx context.Context, in Existing, log []byte, saved time.Time) (names []string, _ error) {
	l := newLedger(nil)
	if err := eachTransaction(bytes.NewReader(log), l.apply); err != nil {
		return nil, err
	}
	unsettled := map[string]bool{}
	err := eachTransaction(bytes.NewReader(log), func(t *transaction) {
		for _, e := range t.Entries {
			if l.recordOf(e) != nil && l.isUnsettled(e) {
				unsettled[e.Name] = true
			}
		}
	})
	if err != nil {
		return nil, err
	}
	err = in.each(ctx, func(v remote.Version) error {
		r := l.records.get(sumOf(v.Name))
		isDelivered := r != nil && r.owed().isEmpty() && !unsettled[v.Name]
		isDue := !isDelivered || r.looksChanged(v, saved)
		if isDue && in.sends(v.Name) {
			names = append(names, v.Name)
		}
		return nil
	})
	slices.Sort(names)
	return names, err
}

func eachTransaction(log io.Reader, visit func(*transaction)) error {
	_, _, err := sidecar.ReadLines(log, func(text string) error {
		var t transaction
		if err := json.Unmarshal([]byte(text), &t); err != nil {
			return err
		}
		visit(&t)
		return nil
	})
	return err
}

// isUnsettled reports whether an entry is due for some target once bindToOutbox has rewound the feeds.
func (l *ledger) isUnsettled(e entry) bool {
	for _, f := range l.feeds {
		rewound := *f
		rewound.Cursor = f.Settled
		if f.Lane != laneSkipped && rewound.wants(e, func() []string { return e.To }) {
			return true
		}
	}
	return false
}

// looksChanged does not rely on the stamp alone, because restoring a directory changes all stamps.
func (r record) looksChanged(v remote.Version, since time.Time) bool {
	isTouched := v.ETag != r.Stamp.String() && !v.ModTime.Before(since)
	return isTouched || v.Size != r.Size
}
