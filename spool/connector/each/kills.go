package each

import (
	"errors"
	"io/fs"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// The kill of a cache uses no attempt of its running jobs. A job that causes such kills must end all the same, and its
// sender does not see them if the next runner resumes the directory at once.
const (
	killsFile = "kills"
	// A job fails once three workers have been killed while it was their only running job, as at its sender.
	killsUntilIsolated = 2
	maxKills           = killsUntilIsolated + 3
	maxKillRecords     = 4096
	maxKillsFileBytes  = 1 << 20
)

// countKill durably records that a kill has interrupted a job, and returns how often that has happened. The count starts
// again after maxKills.
func (s *store) countKill(id spool.TrackingID) (kills int, _ error) {
	text, err := disk.ReadSmall(s.each, killsFile, maxKillsFileBytes)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	ids := append(strings.Fields(string(text)), string(id))
	ids = ids[max(0, len(ids)-maxKillRecords):]
	others := slices.DeleteFunc(slices.Clone(ids), func(other string) bool { return other == string(id) })
	if kills = len(ids) - len(others); kills >= maxKills {
		ids = others
	}
	return kills, disk.ReplaceFile(s.each, killsFile, []byte(strings.Join(ids, "\n")), 0o640)
}
