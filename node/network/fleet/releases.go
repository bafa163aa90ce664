package fleet

import (
	"cmp"
	"regexp"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network/release"
)

// commitID matches the version of the first releases with reports. A later program may state such a version too.
var commitID = regexp.MustCompile(`^[0-9a-f]{7}$`)

// isTooOld reports whether a report is that of a site that the members refuse. report may be nil.
func isTooOld(report *httpapi.StoredReport) bool {
	if report == nil {
		return false
	}
	if !report.AppliesSendOptions && commitID.MatchString(report.Version) {
		return true
	}
	return release.Node{Level: cmp.Or(report.Level, fsm.LevelOldest), Version: report.Version}.IsTooOld()
}

// TooOld returns the names of the sites that are too old, by node id.
func (t *Tracker) TooOld() map[string]string { return t.book.tooOld() }

func (b *Book) tooOld() map[string]string {
	b.mu.Lock()
	defer b.mu.Unlock()
	names := map[string]string{}
	for id, e := range b.entries {
		if isTooOld(e.Report) {
			names[id] = cmp.Or(e.TokenName, e.Report.Name, id)
		}
	}
	return names
}

// ReleaseChanged returns a channel that signals to one receiver that the result of [Tracker.TooOld] may have changed.
func (t *Tracker) ReleaseChanged() <-chan struct{} { return t.book.releaseChanged }
