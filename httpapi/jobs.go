package httpapi

import (
	"maps"
	"net/url"
	"path"
	"slices"
	"strconv"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
)

// Jobs counts the files of an [Account] by their outcomes. A file that an operator has discarded is in no count.
type Jobs struct {
	Done   int `json:"done"`   // files that are processed, or delivered to an inbox that reports no outcomes
	ToGo   int `json:"to_go"`  // files that are unsent, wait at an inbox or are running
	Failed int `json:"failed"` // files that have failed at the sender or at their consumers
	// PerS is how many files end each second, over the last 30 seconds or the last 20 changes. It is omitted while unknown.
	PerS  float64 `json:"per_s,omitempty"`
	LeftS float64 `json:"left_s,omitempty"` // the time that the files to go need at that rate
}

// Files returns the sum of the counts.
func (j Jobs) Files() int { return j.Done + j.ToGo + j.Failed }

// SiteJobs returns the jobs of a site's outbox. A report has no room for them, so they follow from its retained files, and
// have no rate.
func SiteJobs(a Account, r Retained) Jobs {
	if r.Files == 0 {
		return Jobs{}
	}
	retained := min(r.Files, a.Delivered)
	failed := min(r.Failed, retained)
	return Jobs{Done: a.Delivered - retained, ToGo: a.ToGo + retained - failed, Failed: a.Failed + failed}
}

// WaitedProcessing is what a wait for processed files adds to the state of a directory.
type WaitedProcessing struct {
	// Unsupported says why the directory learns no outcomes at all. If the request has required outcomes, the directory then
	// fails, unless the request has named no directories and another directory learns outcomes.
	Unsupported string `json:"unsupported,omitempty"`
	// Unreporting names up to 20 inboxes that report no outcomes. Their files count once they are delivered.
	Unreporting []string  `json:"unreporting,omitempty"`
	Held        *HeldFile `json:"held,omitempty"` // one such file, while no file finishes
	// FirstFailure is the first failed attempt that the wait has seen.
	FirstFailure *FailedAttempt `json:"first_failure,omitempty"`
}

// FailedAttempt is an attempt that has failed at a consumer. Its job may still succeed.
type FailedAttempt struct {
	Name    string `json:"name"`
	Inbox   string `json:"inbox"`            // names the inbox, and the host of a worker
	Attempt int    `json:"attempt"`          // starts at 1; 0 if it is unknown
	Reason  string `json:"reason"`           // without what the command has printed
	Output  string `json:"output,omitempty"` // the end of what the command has printed, if the node may read that
}

// HeldFile is a file whose command has succeeded, and whose result has not passed the next stage of a chain.
type HeldFile struct {
	Name   string  `json:"name"`
	Inbox  string  `json:"inbox"`  // names the inbox that has processed the file
	HeldS  float64 `json:"held_s"` // the age of the result in seconds
	Remedy string  `json:"remedy"`
}

// The time for which a list of running jobs waits for the workers.
const (
	DefaultJobsTimeout = 1500 * time.Millisecond
	MaxJobsTimeout     = 10 * time.Second
)

// JobList is the response to GET /v1/jobs: the jobs of one node's outboxes, as their workers report them now.
type JobList struct {
	Running []RunningJob `json:"running"` // the one that has been running longest first
	// Unknown has the workers that have jobs of the node, and have not said which of them are running.
	Unknown []UnknownJobs `json:"unknown,omitempty"`
	Waiting int           `json:"waiting"`           // jobs that are unsent, wait at a worker or await a retry
	Sending int           `json:"sending,omitempty"` // jobs that have succeeded, and whose results are on their way
	Failed  int           `json:"failed"`
	Done    int           `json:"done"`
	LeftS   float64       `json:"left_s,omitempty"` // the estimated time until all jobs have ended, if it is known
	// WaitingIn has the parts of Waiting by the names of the outboxes.
	WaitingIn map[string]int `json:"waiting_in,omitempty"`
}

// JobWorker names the inbox at which an outbox has jobs.
type JobWorker struct {
	Spool     string `json:"spool"` // the outbox
	Cluster   string `json:"cluster"`
	Collector string `json:"collector"`      // the id of the inbox
	Worker    string `json:"worker"`         // the name of its node, or else that id
	Host      string `json:"host,omitempty"` // the host name, or else the worker's IP address
}

// RunningJob is a running attempt.
type RunningJob struct {
	Name string `json:"name"`
	JobWorker
	Attempt  int     `json:"attempt,omitempty"` // starts at 1, and includes the attempts at earlier workers
	RunningS float64 `json:"running_s,omitempty"`
	// LastOutput is the last line that the command has printed. Only a caller with the scope admin gets it.
	LastOutput string `json:"last_output,omitempty"`
}

// UnknownJobs counts the jobs at a worker that has not reported their states.
type UnknownJobs struct {
	JobWorker
	Jobs   int    `json:"jobs"`
	Reason string `json:"reason"` // such as "does not respond within 1.5s"
}

// Stage counts the jobs that one sender has for one cluster. In mode all, it counts the jobs of the inbox that has most.
type Stage struct {
	Cluster string `json:"cluster"`
	// Unfinished counts the files that are unsent, wait at an inbox or are running. It excludes failed files, because
	// further workers would not finish them. An inbox that reports no outcomes finishes a file with its receipt.
	Unfinished int  `json:"unfinished,omitempty"`
	Failed     int  `json:"failed,omitempty"`   // files that are dead letters at their consumers
	AtLeast    bool `json:"at_least,omitempty"` // the sender has files that it has not counted or routed yet
	// Held is how many of the unfinished files stay unsent because of a pause or a closed send window.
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
type Outcomes = spool.Outcomes

// MaxBacklogGaps limits [ClusterBacklog.Gaps].
const MaxBacklogGaps = 20

// ClusterBacklog sums up the jobs that all members and sites have for one cluster. A site counts as of its last report.
type ClusterBacklog struct {
	Unfinished int `json:"unfinished"` // files that are unsent, wait at an inbox or are running
	Failed     int `json:"failed"`     // files that are dead letters at their consumers; they are not unfinished
	// Available counts the unfinished jobs that workers have or can get now. It omits the jobs of silent senders, and those
	// that wait for the end of a pause or for a send window.
	Available int `json:"available" required:"false"`
	// Partial is set if the figure of a sender is missing, incomplete or outdated.
	Partial bool `json:"partial"`
	// Gaps names up to 20 of those senders, each with the reason. The texts are for people.
	Gaps []string `json:"gaps,omitempty"`
}

// ClusterWithBacklog is the response to GET /v1/clusters/{name}.
type ClusterWithBacklog struct {
	Cluster
	// Backlog is omitted for a caller without the scope read, and by a site.
	Backlog *ClusterBacklog `json:"backlog,omitempty"`
}

// SiteStages has the stages of a [SiteReport] by field, which takes fewer JSON entries than a list of objects.
type SiteStages struct {
	Unfinished map[string]int `json:"unfinished,omitempty"` // by cluster; it has all clusters of the site
	Failed     map[string]int `json:"failed,omitempty"`     // by cluster
	AtLeast    []string       `json:"at_least,omitempty"`   // the clusters whose files are not all counted or routed yet
	// Held has the held files by cluster, as a URL query such as a=2&b=3. That takes one JSON entry for all clusters.
	Held string `json:"held,omitempty"`
	// FailedAt has the failed jobs by the cluster at which they have failed, in the same form.
	FailedAt string `json:"failed_at,omitempty"`
}

// WithFailures returns a copy whose FailedAt has the first clusters of counts that fit into a report.
func (s SiteStages) WithFailures(counts map[string]int) SiteStages {
	query := url.Values{}
	for _, cluster := range slices.Sorted(maps.Keys(counts)) {
		if len(query) < maxSiteQueues && fsm.CheckIdent(cluster) == nil && counts[cluster] > 0 {
			query.Set(cluster, strconv.Itoa(boundedEntries(counts[cluster])))
		}
	}
	s.FailedAt = query.Encode()
	return s
}

// Failures is the inverse of [SiteStages.WithFailures]. It returns nil if there are none.
func (s SiteStages) Failures() (counts map[string]int) {
	query, _ := url.ParseQuery(s.FailedAt) // a malformed part counts as 0
	for cluster := range query {
		if counts == nil {
			counts = map[string]int{}
		}
		counts[cluster], _ = strconv.Atoi(query.Get(cluster))
	}
	return counts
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

// Withdrawal is a request to cancel a node's jobs for one cluster: the unsent files, and the files that wait at inboxes
// with `acknowledge: processed`.
type Withdrawal struct {
	Cluster string `json:"cluster"`
	Spool   string `json:"spool,omitempty"` // the outbox; the default is all outboxes
	Name    string `json:"name,omitempty"`  // a glob pattern such as `*.avi`, in the syntax of Go's path.Match
	// Before limits the change to files that the node has found before that time. The default is now. It does not apply
	// to the queued copies of a copied directory.
	Before time.Time `json:"before,omitzero"`
	DryRun bool      `json:"dry_run,omitempty"` // count the files without changing them
	// Running also terminates the running attempts.
	Running bool `json:"running,omitempty"`
}

// Withdrawn is the result of a [Withdrawal], or what it would be in a dry run. In mode `all`, a queued file counts once
// for each inbox.
type Withdrawn struct {
	Unsent  int `json:"unsent"`  // files that were discarded at the sender
	Waiting int `json:"waiting"` // files that were discarded at their inboxes
	// Deferred counts the files whose inboxes do not respond. The node has discarded its copies, and keeps asking until it stops.
	Deferred int `json:"deferred"`
	// Stopped counts the running attempts that Running of the request terminates. Their files are discarded.
	Stopped int `json:"stopped,omitempty"`
	Running int `json:"running"` // other files that a consumer has begun; they stay
	Failed  int `json:"failed"`  // files that are dead letters at their inboxes; they stay
	Left    int `json:"left"`    // files that wait at or for their inboxes, and could not be discarded
	// Unclaimed counts the files of any cluster that the node has not accepted yet, for example because they are being
	// written. They stay.
	Unclaimed int `json:"unclaimed"`
	// Notes explains Deferred and Left.
	Notes []string `json:"notes,omitempty"`
	// Time is the effective [Withdrawal.Before]. After a dry run, pass it to spare the files that were not counted.
	Time time.Time `json:"time"`
}

// Files returns the number of discarded files.
func (w Withdrawn) Files() int { return w.Unsent + w.Waiting + w.Deferred + w.Stopped }

// Check validates a withdrawal without consulting the node's state.
func (w Withdrawal) Check() error {
	if w.Cluster == "" {
		return Problemf(ErrInvalid, "cluster is missing")
	}
	return DeadFilter{Name: w.Name}.Check()
}

// Matches reports whether Name selects a file.
func (w Withdrawal) Matches(name string) bool {
	matched, _ := path.Match(w.Name, name) // Check has validated the pattern
	return w.Name == "" || matched
}
