package httpapi

import (
	"context"
	"maps"
	"net/url"
	"slices"
	"strconv"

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
	// Held is how many of the unfinished files stay unsent because of a pause or a closed send window. Version 0.11.0 omits it.
	Held int `json:"held,omitempty"`
}

// Available returns how many of the unfinished jobs are at workers or may go to them, provided that the sender runs.
func (s Stage) Available() int { return max(0, s.Unfinished-s.Held) }

// AvailableJobs is like [Stage.Available] for one of the site's stages. No worker can get the jobs of a site that is
// silent or locked out.
func (s Site) AvailableJobs(stage Stage) int {
	if s.Silent || s.IsLockedOut() {
		return 0
	}
	return stage.Available()
}

// Plus returns the jobs of both senders.
func (s Stage) Plus(other Stage) Stage {
	return Stage{
		Cluster:    other.Cluster,
		Unfinished: s.Unfinished + other.Unfinished,
		Failed:     s.Failed + other.Failed,
		AtLeast:    s.AtLeast || other.AtLeast,
		Held:       s.Held + other.Held,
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
	// Available counts the unfinished jobs that workers have or can get now. It omits the jobs of silent senders, and those
	// that wait for the end of a pause or for a send window. Version 0.11.0 omits it.
	Available int `json:"available" required:"false"`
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
	// Held has the held files by cluster, as a URL query such as a=2&b=3. That takes one JSON entry for all clusters.
	Held string `json:"held,omitempty"`
}

// SiteStagesOf returns the stages of distinct clusters for a report.
func SiteStagesOf(stages []Stage) SiteStages {
	if len(stages) == 0 {
		return SiteStages{}
	}
	out := SiteStages{Unfinished: map[string]int{}, Failed: map[string]int{}}
	held := url.Values{}
	for _, s := range stages {
		out.Unfinished[s.Cluster] = s.Unfinished
		if s.Failed != 0 {
			out.Failed[s.Cluster] = s.Failed
		}
		if s.Held != 0 {
			held.Set(s.Cluster, strconv.Itoa(s.Held))
		}
		if s.AtLeast {
			out.AtLeast = append(out.AtLeast, s.Cluster)
		}
	}
	out.Held = held.Encode()
	return out
}

// List is the inverse of [SiteStagesOf]. The stages are sorted by cluster.
func (s SiteStages) List() (stages []Stage) {
	heldByCluster, _ := url.ParseQuery(s.Held) // a malformed part counts as 0
	for _, cluster := range slices.Sorted(maps.Keys(s.Unfinished)) {
		held, _ := strconv.Atoi(heldByCluster.Get(cluster))
		stages = append(stages, Stage{
			Cluster:    cluster,
			Unfinished: s.Unfinished[cluster],
			Failed:     s.Failed[cluster],
			AtLeast:    slices.Contains(s.AtLeast, cluster),
			Held:       held,
		})
	}
	return stages
}

func boundedStages(all []Stage) (out []Stage) {
	for _, s := range all {
		if len(out) < maxSiteQueues && fsm.CheckIdent(s.Cluster) == nil {
			s.Unfinished = boundedEntries(s.Unfinished)
			s.Failed = boundedEntries(s.Failed)
			s.Held = boundedEntries(s.Held)
			out = append(out, s)
		}
	}
	return out
}
