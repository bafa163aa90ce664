package httpapi

import (
	"context"
	"maps"
	"net/url"
	"slices"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// Stage counts the jobs that one sender has for one cluster. In mode all, it counts the jobs of the inbox that has most.
type Stage struct {
	Cluster string `json:"cluster"`
	// Unfinished counts the files that are unsent, wait at an inbox or are running. It excludes failed files, because
	// further workers would not finish them. An inbox that reports no outcomes finishes a file with its receipt.
	Unfinished int  `json:"unfinished,omitempty"`
	Failed     int  `json:"failed,omitempty"`   // files that are dead letters at their consumers
	AtLeast    bool `json:"at_least,omitempty"` // the sender has files that it has not counted or routed yet
}

// Plus returns the jobs of both senders.
func (s Stage) Plus(other Stage) Stage {
	return Stage{
		Cluster:    other.Cluster,
		Unfinished: s.Unfinished + other.Unfinished,
		Failed:     s.Failed + other.Failed,
		AtLeast:    s.AtLeast || other.AtLeast,
	}
}

// Outcomes counts how the delivered jobs of one cluster have ended since their outbox was opened.
type Outcomes struct {
	Processed, Failed, Discarded uint64
	Times                        DeliveryTimes // from the claim of each processed file until its sender has learned the outcome
}

// MaxBacklogGaps limits [ClusterBacklog.Gaps].
const MaxBacklogGaps = 20

// ClusterBacklog sums up the jobs that all members and sites have for one cluster. A site counts as of its last report.
type ClusterBacklog struct {
	Unfinished int `json:"unfinished"` // files that are unsent, wait at an inbox or are running
	Failed     int `json:"failed"`     // files that are dead letters at their consumers; they are not unfinished
	// Partial is set if the figure of a sender is missing, incomplete or outdated.
	Partial bool `json:"partial"`
	// Gaps names up to 20 of those senders, each with the reason. The texts are for people.
	Gaps []string `json:"gaps,omitempty"`
}

// ClusterWithBacklog is the response to GET /v1/clusters/{name}.
type ClusterWithBacklog struct {
	Cluster
	// Backlog is omitted for a caller without the scope read, by a site, and by version 0.10.0 and older.
	Backlog *ClusterBacklog `json:"backlog,omitempty"`
}

// ClusterWithBacklog is like [Client.Cluster], and adds the jobs that the network has for the cluster.
func (c *Client) ClusterWithBacklog(ctx context.Context, name string) (ClusterWithBacklog, error) {
	return get[ClusterWithBacklog](ctx, c, "/v1/clusters/"+url.PathEscape(name))
}

// SiteStages has the stages of a [SiteReport] by field, which takes fewer JSON entries than a list of objects.
type SiteStages struct {
	Unfinished map[string]int `json:"unfinished,omitempty"` // by cluster; it has all clusters of the site
	Failed     map[string]int `json:"failed,omitempty"`     // by cluster
	AtLeast    []string       `json:"at_least,omitempty"`   // the clusters whose files are not all counted or routed yet
}

// SiteStagesOf returns the stages of distinct clusters for a report.
func SiteStagesOf(stages []Stage) SiteStages {
	if len(stages) == 0 {
		return SiteStages{}
	}
	out := SiteStages{Unfinished: map[string]int{}, Failed: map[string]int{}}
	for _, s := range stages {
		out.Unfinished[s.Cluster] = s.Unfinished
		if s.Failed != 0 {
			out.Failed[s.Cluster] = s.Failed
		}
		if s.AtLeast {
			out.AtLeast = append(out.AtLeast, s.Cluster)
		}
	}
	return out
}

// List is the inverse of [SiteStagesOf]. The stages are sorted by cluster.
func (s SiteStages) List() (stages []Stage) {
	for _, cluster := range slices.Sorted(maps.Keys(s.Unfinished)) {
		stages = append(stages, Stage{
			Cluster:    cluster,
			Unfinished: s.Unfinished[cluster],
			Failed:     s.Failed[cluster],
			AtLeast:    slices.Contains(s.AtLeast, cluster),
		})
	}
	return stages
}

func boundedStages(all []Stage) (out []Stage) {
	for _, s := range all {
		if len(out) < maxSiteQueues && fsm.CheckIdent(s.Cluster) == nil {
			s.Unfinished = boundedEntries(s.Unfinished)
			s.Failed = boundedEntries(s.Failed)
			out = append(out, s)
		}
	}
	return out
}
