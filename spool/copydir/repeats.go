package copydir

import (
	"context"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
)

// Repeats returns the sorted names of the present files that a new outbox sends if it gets a log of the given time. It
// reads no file, so sizes and modification times decide which files have changed.
func Repeats(ctx context.Context, in Existing, log []byte, saved time.Time) (names []string, _ error) {
	records, unsettled, err := ledger.ReadBackup(log)
	if err != nil {
		return nil, err
	}
	err = in.each(ctx, func(v remote.Version) error {
		r := records.Get(ledger.SumOf(v.Name))
		isDelivered := r.Exists() && !r.IsOwed() && !unsettled[v.Name]
		isDue := !isDelivered || looksChanged(r, v, saved)
		if isDue && in.sends(v.Name) {
			names = append(names, v.Name)
		}
		return nil
	})
	slices.Sort(names)
	return names, err
}

// looksChanged does not rely on the stamp alone, because restoring a directory changes all stamps.
func looksChanged(r ledger.Record, v remote.Version, since time.Time) bool {
	isTouched := v.ETag != r.Stamp.String() && !v.ModTime.Before(since)
	return isTouched || v.Size != r.Size
}
