package sending

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Account says what has become of the entries of an outbox or a copied directory.
type Account struct {
	httpapi.Account
	Reasons []httpapi.LeftOut // of the entries that are left out, the most frequent first
	// TrafficBytes is as in [delivery.Progress].
	TrafficBytes int64

	remedies    map[string]message.Text // by the text of a reason
	pendingLoss outbox.Loss             // as in copydir.Status
}

// account is the only place that computes an Account. It never waits for a disk.
func (r *role) account(queues []delivery.QueueStatus, totals delivery.Totals, retained spool.Retained) (a Account) {
	var copied copydir.Status
	if r.copying != nil {
		copied = r.copying.Status() // first, because its files move to the outbox
	}
	st := r.outbox.Stats()
	if r.copying != nil {
		a.remedies = map[string]message.Text{copydir.Unaccepted.Text: acceptRemedy(copied.Unaccepting)}
		a.addLosses(copied.Losses, r.cfg.Copy)
		kept := r.outbox.Conflicts().Kept()
		a.KeptBoth = httpapi.KeptBoth{Files: kept.Files, Name: kept.Name, Beside: kept.Beside}
		a.pendingLoss = copied.PendingLoss
		a.addEntries(copied.Stats)
		a.Delivered = copied.Account.Delivered.Files
		a.DeliveredBytes = copied.Account.Delivered.Bytes
		a.ToGo += copied.Account.ToGo.Files
		a.ToGoBytes += copied.Account.ToGo.Bytes
		a.Failed += copied.Account.Failed.Files
		a.Directories = copied.Account.Directories
	} else {
		conflicts := r.outbox.Conflicts()
		conflicts.Forget(func(l outbox.Loss) bool { return time.Since(l.At) >= outbox.ConflictTime }) // no later version may ever follow
		a.remedies = map[string]message.Text{}
		a.addLosses(conflicts.Count(func(outbox.Loss) bool { return true }), "")
		a.addEntries(st.Stats)
		lostFiles, lostBytes := conflicts.Lost()
		a.Delivered = max(0, st.Finished+st.Confirmed-lostFiles)
		a.DeliveredBytes = max(0, st.FinishedBytes+retained.Bytes-lostBytes)
		blocked := min(countBlocked(queues), st.Claimed)
		a.ToGo += st.Claimed + st.Retained - st.Confirmed - blocked
		a.Failed += st.Dead + blocked + int(r.fetchDead.Load())
		if st.Claimed > 0 {
			a.ToGoBytes += max(0, st.QueuedBytes-retained.Bytes)
		}
	}
	withJobs := a.Account
	if retained.Failed > 0 {
		withJobs.Delivered += r.uploader.FailedWithoutOriginal()
	}
	a.Jobs = jobsOf(withJobs, st.Confirmed, retained, totals)
	isIdle := a.Jobs.ToGo == 0 || r.uploader.AwaitsRetries()
	a.Jobs = r.pace.measure(a.Jobs, isIdle, a.Counting)
	progress := r.uploader.Progress()
	a.TrafficBytes = progress.TrafficBytes
	a.SentBytes = min(progress.SentBytes, a.ToGoBytes)
	moved := st.FinishedBytes + retained.Bytes + a.SentBytes + progress.Correction
	a.BytesPerS = r.speed.measure(moved, st.Claimed > 0)
	if a.BytesPerS > 0 && !a.Counting && a.Jobs.ToGo == 0 { // workers take jobs at their own pace, so Jobs has the one estimate
		a.LeftS = math.Ceil(float64(a.ToGoBytes-a.SentBytes) / float64(a.BytesPerS))
	}
	return a
}

// renderedReasons returns the reasons with their remedies.
func (a *Account) renderedReasons(render func(message.Text) string) []httpapi.LeftOut {
	all := slices.Clone(a.Reasons)
	for i, l := range all {
		if remedy := a.remedies[l.Reason]; remedy != nil {
			all[i] = httpapi.LeftOut{Kind: l.Kind, Reason: l.Reason, Entries: l.Entries, Sample: l.Sample, Remedy: render(remedy)}
		}
	}
	return all
}

// addLosses counts the files that an inbox has not stored. copied is the copied directory, or "" for an outbox.
func (a *Account) addLosses(losses []outbox.LossCount, copied string) {
	for _, count := range losses {
		why := copydir.ConflictReason(count.Example.Winner)
		a.LeftOut += count.Files
		a.Reasons = append(a.Reasons, httpapi.LeftOut{Kind: string(why.Code), Reason: why.Text, Entries: count.Files, Sample: count.Example.Name})
		a.remedies[why.Text] = conflictRemedy(count.Example, copied)
	}
}

// appendPendingLoss is for a wait that has passed. Its version of a file has lost, and it does not await the next version.
func (a *Account) appendPendingLoss(leftOut []httpapi.LeftOut) []httpapi.LeftOut {
	if a.pendingLoss.Name == "" {
		return leftOut
	}
	why := copydir.ConflictReason(a.pendingLoss.Winner)
	return append(leftOut, httpapi.LeftOut{
		Kind:    string(why.Code),
		Reason:  why.Text,
		Entries: 1,
		Sample:  a.pendingLoss.Name,
		Remedy:  "The file has changed since then, or is on its way again. Repeat the wait.",
	})
}

// conflictRemedy names the winner, because the command status prints no reason.
func conflictRemedy(l outbox.Loss, copied string) message.Text {
	cluster, id, _ := outbox.CutQueueName(l.Queue)
	replace := message.Of("send the file again with the current modification time")
	if copied != "" {
		replace = message.Format("run %s", message.Run("wait", message.Path(copied)).With("--repair"))
	}
	return message.Format("to replace %s, %s; to keep the versions of all senders, first run %s",
		spool.VersionOf(l.Winner), replace, message.AddAtCollector(id, cluster+",by-sender"))
}

// addEntries counts the entries that are still with a finder, and sorts all reasons.
func (a *Account) addEntries(st intake.Stats) {
	a.Counting = !st.IsCounted
	a.ToGo = st.Unclaimed
	a.ToGoBytes = st.ToGoBytes
	leftOut := map[intake.Reason]intake.Count{}
	leaveOut := func(why intake.Reason, count intake.Count) {
		leftOut[why.AsLeftOut()] = leftOut[why.AsLeftOut()].Plus(count)
	}
	for why, count := range st.LeftOut {
		leaveOut(why, count)
	}
	for why, count := range st.Waiting {
		switch why.Outcome() {
		case intake.Failed:
			a.ToGo -= count.N
			a.Failed += count.N
		case intake.LeftOut:
			a.ToGo -= count.N
			leaveOut(why, count)
		}
	}
	for _, count := range st.Rejected {
		a.Failed += count.N
	}
	for why, count := range leftOut {
		a.LeftOut += count.N
		a.Reasons = append(a.Reasons, httpapi.LeftOut{Kind: string(why.Code), Reason: why.Text, Entries: count.N, Sample: count.Sample})
	}
	slices.SortFunc(a.Reasons, func(x, y httpapi.LeftOut) int {
		return cmp.Or(cmp.Compare(y.Entries, x.Entries), cmp.Compare(x.Reason, y.Reason))
	})
}

// countBlocked counts the files that block an ordered queue.
func countBlocked(queues []delivery.QueueStatus) int {
	names := map[string]bool{}
	for _, q := range queues {
		if q.BlockedBy != "" {
			names[q.BlockedBy] = true
		}
	}
	return len(names)
}

// speedTime is the time over which a speed is averaged.
const speedTime = 30 * time.Second

// speedometer derives a speed from the calls that the node's status makes anyway. It is safe for concurrent use.
type speedometer struct {
	mu      sync.Mutex
	samples []speedSample // oldest first, at least a second apart
}

type speedSample struct {
	at    time.Time
	bytes int64
}

// measure returns the bytes per second for a counter of bytes, or 0 if that is unknown. Idle time does not count.
func (s *speedometer) measure(bytes int64, isBusy bool) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !isBusy {
		s.samples = nil
		return 0
	}
	now := time.Now()
	if n := len(s.samples); n == 0 || now.Sub(s.samples[n-1].at) >= time.Second {
		s.samples = append(s.samples, speedSample{now, bytes})
	}
	if len(s.samples) == 1 {
		return 0
	}
	for now.Sub(s.samples[1].at) >= speedTime {
		s.samples = s.samples[1:]
	}
	first := s.samples[0]
	return max(0, int64(float64(bytes-first.bytes)/now.Sub(first.at).Seconds()))
}

// paceSamples is how many changes the rate of jobs covers, if they span more than speedTime. Long jobs then have a rate too.
const paceSamples = 20

// jobsOf returns the outcomes of an account's files, or zero if no inbox is known to report outcomes. confirmed is the
// number of delivered files that the outbox retains.
func jobsOf(a httpapi.Account, confirmed int, retained spool.Retained, totals delivery.Totals) httpapi.Jobs {
	if retained.Files == 0 && totals.Processed+totals.Discarded == 0 {
		return httpapi.Jobs{}
	}
	failed := min(retained.Failed, confirmed+a.ToGo)
	return httpapi.Jobs{
		Done:   max(0, a.Delivered-confirmed-int(totals.Discarded)),
		ToGo:   a.ToGo + confirmed - failed,
		Failed: a.Failed + failed,
	}
}

// jobPace derives the rate of jobs from the calls that the node's status makes anyway. It is safe for concurrent use.
type jobPace struct {
	mu      sync.Mutex
	samples []paceSample // oldest first, at least a second apart
	failed  int          // at the last call
}

type paceSample struct {
	at    time.Time
	ended int
}

// measure returns the jobs with their rate and their remaining time, if those are known. The measurement begins again after
// idle time, and after an operator has retried or removed failed jobs. The earlier pace measured the failures.
func (p *jobPace) measure(jobs httpapi.Jobs, isIdle, isCounting bool) httpapi.Jobs {
	p.mu.Lock()
	defer p.mu.Unlock()
	if isIdle || jobs.Failed < p.failed {
		p.samples = nil
	}
	p.failed = jobs.Failed
	if isIdle {
		return jobs
	}
	now := paceSample{at: time.Now(), ended: jobs.Done + jobs.Failed}
	p.add(now)
	first := p.samples[0]
	if len(p.samples) == 1 || now.ended <= first.ended {
		return jobs
	}
	perS := float64(now.ended-first.ended) / now.at.Sub(first.at).Seconds()
	jobs.PerS = math.Round(perS*1e6) / 1e6
	if !isCounting {
		jobs.LeftS = math.Ceil(float64(jobs.ToGo) / perS)
	}
	return jobs
}

func (p *jobPace) add(now paceSample) {
	if len(p.samples) == 0 || now.ended < p.samples[0].ended { // finished files are to go again
		p.samples = []paceSample{now}
		return
	}
	if last := p.samples[len(p.samples)-1]; now.ended != last.ended && now.at.Sub(last.at) >= time.Second {
		p.samples = append(p.samples, now)
	}
	for len(p.samples) > paceSamples && now.at.Sub(p.samples[1].at) >= speedTime {
		p.samples = p.samples[1:]
	}
}

// stageCount counts the files in the queues of one cluster.
type stageCount struct {
	unfinished, failed int
	behind             int // finished files that an ordered queue still retains

	unsent, held int // the files that no inbox has, and those of them whose queue is paused or outside its send window
}

// stagesOf returns the jobs of an open outbox by cluster, sorted by name. named has the clusters of its rules, or nil if
// they may select any. Each of those clusters has an entry, even without files or inboxes: a sender cannot know whether
// the inboxes to come will be workers.
func stagesOf(s Status, named []fsm.ClusterName, table fsm.Table) []httpapi.Stage {
	counts := countQueues(s.Queues, table)
	selectable := named
	if len(named) == 0 {
		selectable = slices.Collect(maps.Keys(table.Clusters))
	}
	for _, cluster := range selectable {
		if _, hasFiles := counts[cluster]; !hasFiles {
			counts[cluster] = stageCount{}
		}
	}
	unrouted := s.Stats.Unclaimed
	for why, files := range s.Stats.Waiting {
		unrouted -= files.N
		if why.Cluster != "" && why.Outcome() == intake.ToGo {
			c := counts[fsm.ClusterName(why.Cluster)]
			c.unfinished += files.N
			counts[fsm.ClusterName(why.Cluster)] = c
		}
	}

	// The account also has the files that are not routed yet, but it does not know their clusters.
	hasOneCluster := len(selectable) == 1 && len(counts) == 1
	var stages []httpapi.Stage
	for _, cluster := range slices.Sorted(maps.Keys(counts)) {
		c := counts[cluster]
		stage := httpapi.Stage{Cluster: string(cluster), Unfinished: c.unfinished, Failed: c.failed, AtLeast: s.Account.Counting}
		if hasOneCluster {
			stage.Unfinished = max(c.unfinished, unfinishedOf(s.Account)-c.behind)
		} else if unrouted > 0 {
			stage.AtLeast = true
		}
		stage.Held = min(c.held, stage.Unfinished)
		if c.held > 0 && c.held == c.unsent { // the files that are in no queue yet will wait too
			stage.Held = min(c.held+stage.Unfinished-c.unfinished, stage.Unfinished)
		}
		stages = append(stages, stage)
	}
	return stages
}

// countQueues has an entry for each cluster with files. The queues of a cluster in mode all share their files, so the
// largest stands for the cluster.
func countQueues(queues []delivery.QueueStatus, table fsm.Table) map[fsm.ClusterName]stageCount {
	counts := map[fsm.ClusterName]stageCount{}
	for _, q := range queues {
		files := q.Depth.Files + q.Retained.Files
		if files == 0 {
			continue
		}
		unfinished := files - q.Retained.Failed - q.Holders.Behind
		if q.BlockedBy != "" {
			unfinished = max(0, unfinished-1) // the account counts that file as failed
		}
		held := 0
		if q.IsHeld {
			held = q.Depth.Files
		}
		c := counts[q.Cluster]
		if table.Clusters[q.Cluster].Mode == fsm.ModeAll {
			c.unsent = max(c.unsent, q.Depth.Files)
			c.held = max(c.held, held)
			c.unfinished = max(c.unfinished, unfinished)
			c.failed = max(c.failed, q.Retained.Failed)
		} else {
			c.unsent += q.Depth.Files
			c.held += held
			c.unfinished += unfinished
			c.failed += q.Retained.Failed
		}
		c.behind += q.Holders.Behind
		counts[q.Cluster] = c
	}
	return counts
}

// failuresByStage counts the failed jobs by the cluster at which they have failed. As in countQueues, the largest queue of a
// cluster in mode all stands for that cluster.
func failuresByStage(queues []delivery.QueueStatus, table fsm.Table) (sums map[string]int) {
	counts := map[[2]string]int{} // by the queue's cluster and the stage
	for _, q := range queues {
		add := func(stage string, jobs int) {
			way := [2]string{string(q.Cluster), stage}
			if table.Clusters[q.Cluster].Mode == fsm.ModeAll {
				counts[way] = max(counts[way], jobs)
			} else {
				counts[way] += jobs
			}
		}
		here := q.Retained.Failed
		for stage, jobs := range q.Holders.FailedLater {
			add(stage, jobs)
			here -= jobs
		}
		add(string(q.Cluster), here)
	}
	maps.DeleteFunc(counts, func(_ [2]string, jobs int) bool { return jobs == 0 })
	if len(counts) == 0 {
		return nil
	}
	sums = map[string]int{}
	for way, jobs := range counts {
		sums[way[1]] += jobs
	}
	return sums
}

// unfinishedOf returns the jobs to go, or the files to go while no inbox is known to report outcomes.
func unfinishedOf(a *httpapi.Account) int {
	if a.Jobs == (httpapi.Jobs{}) {
		return a.ToGo
	}
	return a.Jobs.ToGo
}
