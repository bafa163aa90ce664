package fetch

import (
	"fmt"
	"maps"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// sightingsName is the file in the source's directory that holds the sightings; see the package comment.
const sightingsName = "seen"

// sightings record for the next process since when each candidate is unchanged, in Unix seconds by stagedID. Without them, a
// file that keeps failing would make every run from cron wait for a long settle time. Losing them costs only that wait.
type sightings map[string]int64

// loadSightings returns what it can read.
func loadSightings(dir disk.Dir) sightings {
	all := sightings{}
	file, err := dir.Open(sightingsName)
	if err != nil {
		return all
	}
	defer func() { _ = file.Close() }() // opened for reading
	_, _, _ = connector.ReadLines(file, func(text string) error {
		p := fieldParser{rest: text}
		format := p.number()
		at := p.number()
		id := p.word()
		if format == 1 && !p.failed {
			all[id] = at
		}
		return nil
	})
	return all
}

// firstSeen returns since when a version is unchanged that this process lists for the first time. Stored times follow the
// wall clock, which can jump, so the process still watches the version for DefaultSettle.
func (f *fetcher) firstSeen(v remote.Version, now time.Time) time.Time {
	if !f.keepsSightings() {
		return now
	}
	if f.sightings == nil {
		f.sightings = loadSightings(f.store.Stage)
	}
	at, ok := f.sightings[stagedID(v)]
	if !ok {
		return now
	}
	return now.Add(-max(0, min(now.Sub(time.Unix(at, 0)), f.cfg.Settle-DefaultSettle)))
}

func (f *fetcher) keepsSightings() bool { return f.store != nil && f.cfg.Settle > DefaultSettle }

// saveSightings stores the candidates of the last listing, unless the file has the same ones.
func (f *fetcher) saveSightings() {
	if !f.keepsSightings() {
		return
	}
	if f.sightings == nil {
		f.sightings = loadSightings(f.store.Stage)
	}
	current := make(sightings, len(f.listing.fresh))
	for _, c := range f.listing.fresh {
		current[stagedID(c.Version)] = c.seen.Unix() + 1 // rounded up
	}
	if maps.EqualFunc(current, f.sightings, func(int64, int64) bool { return true }) {
		return
	}
	var text []byte
	for id, at := range current {
		text = connector.AppendLine(text, fmt.Sprint("1 ", at, " ", id))
	}
	f.sightings = current
	if disk.ReplaceFile(f.store.Stage, sightingsName, text, 0o640) == nil { // a failing disk is reported when a file needs it
		f.store.grantAccess(sightingsName)
	}
}
