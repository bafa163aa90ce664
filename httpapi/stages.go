package httpapi

import (
	"context"
	"strings"
	"time"
)

// StageRequest is the body of POST /v1/stages, with which a member admits a worker on its own machine.
type StageRequest struct {
	From string `json:"from"`         // the pool of the jobs; it is created if needed
	To   string `json:"to,omitempty"` // the cluster of the results; a last stage has none
	// DryRun checks the request without creating a token or a pool.
	DryRun bool `json:"dry_run,omitempty"`
}

// stageExpiryYear is when the token of a stage ends. Every token needs an expiry, and no other token lasts that long.
const stageExpiryYear = 2199

// StageExpiry returns the expiry that marks the token of a stage.
func StageExpiry() time.Time {
	return time.Date(stageExpiryYear, time.January, 1, 0, 0, 0, 0, time.UTC)
}

// StageName returns the name in the token of a member's stage.
func StageName(pool, member string) string { return pool + "." + member }

// Member returns the member that has admitted its own worker with the invitation, or "" for any other invitation.
func (inv WorkInvitation) Member() string {
	if !inv.Expires.Equal(StageExpiry()) {
		return ""
	}
	return strings.TrimPrefix(inv.Name, StageName(inv.Pool, ""))
}

// MaxStageGaps limits [StageList.Gaps].
const MaxStageGaps = 20

// StageList is the response to GET /v1/stages: the jobs of all members and sites, by the stage at which they are.
type StageList struct {
	Stages []StageJobs `json:"stages"` // chain by chain, in the order in which files pass them
	// Gaps names up to 20 nodes whose figures are missing or outdated, and MoreGaps counts the others.
	Gaps     []StageGap `json:"gaps,omitempty"`
	MoreGaps int        `json:"more_gaps,omitempty"`
}

// StageJobs describes a stage, which is a cluster with workers.
type StageJobs struct {
	Name     string   `json:"name"`
	To       []string `json:"to,omitempty"`       // the clusters of the results
	Commands []string `json:"commands,omitempty"` // the names of the workers' programs, without arguments
	Workers  []string `json:"workers,omitempty"`  // the hosts of the workers, each once
	Waiting  int      `json:"waiting"`            // jobs at their senders, and jobs that a worker has not begun
	Running  int      `json:"running"`
	// Failed counts the jobs that have failed at this stage, even if they have entered the chain at an earlier one.
	Failed    int     `json:"failed"`
	PerMinute float64 `json:"per_minute"`         // jobs that were done in the last minute
	AtLeast   bool    `json:"at_least,omitempty"` // a sender has files that it has not counted yet
	// IsSlowest is set for the stage that holds up its chain.
	IsSlowest bool `json:"slowest,omitempty"`
	// FailedFrom has the senders that keep the failed jobs, the one with most first.
	FailedFrom []FailedJobs `json:"failed_from,omitempty"`
}

// FailedJobs counts the failed jobs of one sender.
type FailedJobs struct {
	Node   string `json:"node"` // the name of a member or a site
	IsSite bool   `json:"site,omitempty"`
	Jobs   int    `json:"jobs"`
}

// StageGap is a node that a [StageList] covers only in part.
type StageGap struct {
	Node   string `json:"node"`
	Reason string `json:"reason"` // a phrase that follows the name, such as "does not respond"
	// MayHideFailures is set unless the node is a worker of the command work, which keeps no failed jobs.
	MayHideFailures bool `json:"may_hide_failures,omitempty"`
}

// Stages returns the jobs of the whole network. The member waits at most timeout for another node.
func (c *Client) Stages(ctx context.Context, timeout time.Duration) (StageList, error) {
	return get[StageList](ctx, c, "/v1/stages?timeout="+timeout.String())
}

// AdmitStage returns the invitation for a worker on the member's machine. It returns ErrConflict if the chain would
// lead back into itself.
func (c *Client) AdmitStage(ctx context.Context, r StageRequest) (SiteInvitation, error) {
	return post[SiteInvitation](ctx, c, "/v1/stages", r)
}
