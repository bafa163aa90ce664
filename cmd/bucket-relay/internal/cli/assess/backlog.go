package assess

import (
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// WorstStatus derives a spool's status from its targets and rejected files, for nodes of version
// 0.2.0, which report no status.
func WorstStatus(s httpapi.Spool) string {
	if len(s.Rejected) > 0 {
		return httpapi.StatusStuck
	}
	var conditions []spool.Condition
	for _, t := range s.Targets {
		if t.Queued+t.InFlight > 0 {
			conditions = append(conditions, t.Condition())
		}
	}
	return string(spool.Worst(conditions...).Status)
}
