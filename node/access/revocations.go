package access

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

// unlistedReportTime is how long a site reports a revocation that has left its table. The revocation of a long expired
// token leaves it too, and must not burden every later report.
const unlistedReportTime = 90 * 24 * time.Hour

// knownRevocations has every revocation that a site has seen, so that a restored table cannot undo one there. It maps
// a token id to when it left the table, in seconds since 1970, or to 0 while it is listed.
type knownRevocations struct{ *datadir.Index[int64] }

func openKnownRevocations(cfg Config) (*knownRevocations, error) {
	index, err := datadir.OpenDeferredIndex[int64](filepath.Join(cfg.DataDir, datadir.RevokedFile), "tokens", cfg.Identity.Backlog())
	if err != nil {
		return nil, fmt.Errorf("%w; remove the file, and the node learns the revoked tokens from its servers", err)
	}
	return &knownRevocations{index}, nil
}

// has reports whether a token was ever revoked. k may be nil.
func (k *knownRevocations) has(id string) (found bool) {
	if k != nil {
		_, found = k.All()[id]
	}
	return found
}

// record adds the revocations of a table, and notes which others it lacks. k may be nil.
func (k *knownRevocations) record(table fsm.Table, now time.Time) error {
	if k == nil {
		return nil
	}
	return k.Change(func(known map[string]int64) {
		for id, unlisted := range known {
			known[id] = cmp.Or(unlisted, max(now.Unix(), 1))
		}
		for _, id := range table.Revoked {
			known[id] = 0
		}
	})
}

// UnlistedRevocations returns the ids of the revoked tokens that have lately left a site's table, the latest first. It
// returns nil on other nodes. It does not block.
func (c *Control) UnlistedRevocations() []string {
	if c.revocations == nil {
		return nil
	}
	known := c.revocations.All()
	since := max(time.Now().Add(-unlistedReportTime).Unix(), 0)
	ids := slices.DeleteFunc(slices.Collect(maps.Keys(known)), func(id string) bool { return known[id] <= since })
	slices.SortFunc(ids, func(a, b string) int { return cmp.Or(cmp.Compare(known[b], known[a]), cmp.Compare(a, b)) })
	return ids[:min(len(ids), httpapi.MaxUnlistedRevocations)]
}
