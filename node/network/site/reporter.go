package site

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	// ageTolerance is how far the start of an age may move before it counts as a change. It covers
	// the age of a sample.
	ageTolerance = 10 * time.Second
	// settleTime is how long after a connection the polls are short while the site is not ok. Most
	// problems of a start or an outage end within seconds, and would otherwise be shown for a whole poll.
	settleTime = 30 * time.Second
	// minGain is how much sooner a report must arrive to justify ending a poll early.
	minGain = 5 * time.Second
	// Ending a poll early costs a TLS handshake. A site does so up to earlyBurst times in quick
	// succession, and then once per earlyInterval.
	earlyBurst, earlyInterval = 4, 2 * time.Hour

	// serialLength is small, because every poll has a serial. A serial repeats the previous one once in a million
	// reports, and that matters only if the poll with that report is lost.
	serialLength = 4

	// Changed reports may use bytesPerInterval in each heartbeat interval, and a site can save up burstBytes.
	// At a heartbeat of a minute, that is 1.5 MB a day.
	bytesPerInterval, burstBytes = 1000, 64 << 10

	// retainedAge is the age from which retained files are reported. A distant collector gets its first query
	// after a minute, so the files of a consumer that keeps up stay younger.
	retainedAge = 2 * time.Minute
	// Retained files alone cause up to retainedBurst reports in quick succession, and then one per retainedInterval.
	retainedBurst, retainedInterval = 4, 15 * time.Minute
	// Entries that are left out have a similar limit.
	leftOutBurst, leftOutInterval = 10, 10 * time.Minute
	// The totals of accounts have a lower one, because each file of a site that keeps up changes them.
	totalsBurst, totalsInterval = 10, time.Hour
)

// Source provides the state of a site. Its methods must not block.
type Source interface {
	// Sampled returns the state at the last sample, and a channel that is closed after the next sample.
	Sampled() (httpapi.SiteReport, <-chan struct{})
	// Refresh takes a sample now.
	Refresh()
}

// Reporter decides which polls of a site carry its report. It is not safe for concurrent use.
type Reporter struct {
	interval time.Duration
	source   Source

	last      httpapi.SiteReport
	lastAt    time.Time
	serial    string        // identifies last; "" if the next poll must carry a report
	connected time.Time     // when the site last reached a server after a start or a failure
	early     *rate.Limiter // for polls that end because the site is stuck or has recovered
	reshaped  *rate.Limiter // for polls that end because an outbox or inbox was added or removed
	rerouted  *rate.Limiter // for polls that end because the site reaches other addresses
	bytes     *rate.Limiter // for changed reports
	retained  *rate.Limiter // for reports in which only the retained files have changed
	leftOut   *rate.Limiter // for reports in which only the entries that are left out have changed
	totals    *rate.Limiter // for reports in which only the totals of accounts have changed

	polled      []httpapi.SiteSpool // as of the last poll
	totalsSince time.Time           // the first poll at which the accounts had the totals of polled
}

// NewReporter returns a Reporter for a site with the given heartbeat interval.
func NewReporter(interval time.Duration, source Source) *Reporter {
	return &Reporter{
		interval: interval,
		source:   source,
		early:    rate.NewLimiter(rate.Every(earlyInterval), earlyBurst),
		reshaped: rate.NewLimiter(rate.Every(earlyInterval), earlyBurst),
		rerouted: rate.NewLimiter(rate.Every(earlyInterval), earlyBurst),
		bytes:    rate.NewLimiter(rate.Every(interval/bytesPerInterval), burstBytes),
		retained: rate.NewLimiter(rate.Every(retainedInterval), retainedBurst),
		leftOut:  rate.NewLimiter(rate.Every(leftOutInterval), leftOutBurst),
		totals:   rate.NewLimiter(rate.Every(totalsInterval), totalsBurst),
	}
}

// Connected records that the site is about to poll a server for the first time, or after a failure.
func (r *Reporter) Connected() { r.connected = time.Now() }

// Resend makes the next poll carry a report, because a member has asked for it.
func (r *Reporter) Resend() { r.serial = "" }

// Attach adds the serial of the site's report to a poll, and the report itself if it has changed and
// the limit for reports permits it. It shortens the poll to the heartbeat interval. If the poll is lost, the
// member notices the unknown serial in the next one.
func (r *Reporter) Attach(w *httpapi.Watch) {
	now := time.Now()
	young := now.Sub(r.connected)
	next, _ := r.source.Sampled()
	if young < settleTime && next.Status != httpapi.StatusOK { // the connection may have ended the problem
		r.source.Refresh()
		next, _ = r.source.Sampled()
	}
	if !slices.EqualFunc(r.polled, next.Spools, sameTotals) {
		r.totalsSince = now
	}
	r.polled = next.Spools
	if admitted := r.admitReport(next, now); admitted {
		r.last = next
		r.lastAt = now
		r.serial = rand.Text()[:serialLength]
		w.Report = &next
	}
	w.Serial = r.serial
	w.Wait = min(w.Wait, r.interval)
	if young < settleTime && next.Status != httpapi.StatusOK {
		w.Wait = min(w.Wait, max(time.Second, young.Round(time.Second)))
	}
}

// AwaitUrgent returns true when the site has become stuck, has recovered or has other outboxes, inboxes or servers since its last
// report, and a poll that ends at the given time should not delay that news. The next poll then carries a report.
// AwaitUrgent returns false when ctx ends, or when the poll is about to end anyway.
func (r *Reporter) AwaitUrgent(ctx context.Context, pollEnds time.Time) bool {
	_, outdated := r.source.Sampled()
	for {
		select {
		case <-ctx.Done():
			return false
		case <-outdated:
		}
		if time.Until(pollEnds) <= minGain {
			return false
		}
		var next httpapi.SiteReport
		next, outdated = r.source.Sampled()
		if admitted := r.admitUrgent(next); admitted {
			r.Resend()
			return true
		}
	}
}

// admitReport reports whether a poll carries the report next. It charges a changed report to the limits that apply.
func (r *Reporter) admitReport(next httpapi.SiteReport, now time.Time) bool {
	if r.serial == "" {
		return true
	}
	change := newsOf(r.last, next, now.Sub(r.lastAt))
	isDue := change == generalNews
	if change == retainedNews {
		isDue = r.retained.AllowN(now, 1)
	}
	if !isDue && !slices.EqualFunc(r.last.Spools, next.Spools, sameLeftOut) {
		isDue = r.leftOut.AllowN(now, 1)
	}
	if !isDue && r.areTotalsDue(next, now) {
		isDue = r.totals.AllowN(now, 1)
	}
	if !isDue {
		return false
	}
	return r.bytes.AllowN(now, min(sizeOf(next), burstBytes))
}

// areTotalsDue reports whether new totals are worth a report. While files keep coming, the next poll would outdate it.
func (r *Reporter) areTotalsDue(next httpapi.SiteReport, now time.Time) bool {
	if slices.EqualFunc(r.last.Spools, next.Spools, sameTotals) {
		return false
	}
	haveSettled := now.Sub(r.totalsSince) >= r.interval*3/2 // two polls, whatever their jitter
	return haveSettled || now.Sub(r.lastAt) >= totalsInterval
}

// admitUrgent reports whether the report next ends a poll early. Each kind of urgent news has its own limit, and
// only the first limit that allows the report is charged.
func (r *Reporter) admitUrgent(next httpapi.SiteReport) (admitted bool) {
	wasStuck := r.last.Status == httpapi.StatusStuck
	isStuck := next.Status == httpapi.StatusStuck
	if wasStuck != isStuck {
		admitted = r.early.Allow()
	}
	if !admitted && !hasSameSpools(r.last, next) {
		admitted = r.reshaped.Allow()
	}
	if !admitted && isRerouted(r.last.Reach, next.Reach) {
		admitted = r.rerouted.Allow()
	}
	return admitted
}

// isRerouted reports whether a site has or reaches a further address, or has lost its second member.
func isRerouted(was, is *httpapi.SiteReach) bool {
	if was == nil || is == nil {
		return false
	}
	startsToWork := func(url string) bool { return !slices.Contains(was.Working, url) }
	isNew := func(url string) bool { return !slices.Contains(slices.Concat(was.Working, was.Failing), url) }
	lostSecondMember := len(was.Members) > 1 && len(is.Members) < 2
	return lostSecondMember || slices.ContainsFunc(is.Working, startsToWork) || slices.ContainsFunc(is.Failing, isNew)
}

// hasSameSpools reports whether two reports list the same outboxes and inboxes, in any order.
func hasSameSpools(a, b httpapi.SiteReport) bool {
	return len(a.Spools) == len(b.Spools) && !slices.ContainsFunc(a.Spools, func(x httpapi.SiteSpool) bool {
		return !slices.ContainsFunc(b.Spools, func(y httpapi.SiteSpool) bool { return x.Name == y.Name && x.Kind == y.Kind })
	})
}

// news says how a report differs from the last one, apart from the totals of accounts and the entries that are left out.
type news uint8

const (
	noNews       news = iota // only time has passed
	retainedNews             // only the retained files have changed, and some remain
	generalNews
)

// newsOf compares a report with the last one. The end of all retained files is general news, because the members
// would otherwise show files that do not exist.
func newsOf(last, next httpapi.SiteReport, elapsed time.Duration) news {
	retainsSame := func(a, b httpapi.SiteSpool) bool { return sameRetained(a.Retained, b.Retained, elapsed) }
	switch {
	case !sameReport(last, next, elapsed):
		return generalNews
	case slices.EqualFunc(last.Spools, next.Spools, retainsSame) && sameRetained(last.Retained, next.Retained, elapsed):
		return noNews
	case next.Retained.Files == 0:
		return generalNews
	}
	return retainedNews
}

func sizeOf(report httpapi.SiteReport) int {
	body, _ := json.Marshal(report) // a report has only strings, finite numbers and booleans
	return len(body)
}

// sameReport reports whether b is what a becomes when nothing but time passes. It ignores retained files.
func sameReport(a, b httpapi.SiteReport, elapsed time.Duration) bool {
	sameJobs := slices.EqualFunc(a.Jobs.List(), b.Jobs.List(), similarStage) && a.Jobs.FailedAt == b.Jobs.FailedAt
	return sameNode(a, b) && sameManagement(a, b) && sameActivity(a, b, elapsed) && sameJobs
}

// sameNode compares the site's name and version, and its means of contact with the members.
func sameNode(a, b httpapi.SiteReport) bool {
	sameIdentity := a.Name == b.Name && a.Version == b.Version && a.Windows == b.Windows
	sameRevocations := slices.Equal(a.UnlistedRevocations, b.UnlistedRevocations)
	sameTokens := a.StoredKey == b.StoredKey && a.FallbackExpires.Equal(b.FallbackExpires) && sameRevocations
	return sameIdentity && a.Host == b.Host && sameTokens && reflect.DeepEqual(a.Reach, b.Reach)
}

// sameManagement compares what the site accepts from the network, and where it deviates from its token.
func sameManagement(a, b httpapi.SiteReport) bool {
	sameOverrides := slices.Equal(a.Overridden, b.Overridden) && maps.EqualFunc(a.OwnOptions, b.OwnOptions, slices.Equal)
	sameOverrides = sameOverrides && reflect.DeepEqual(a.FixedOptions, b.FixedOptions) && slices.Equal(a.OwnEntries, b.OwnEntries)
	return a.Managed == b.Managed && a.AppliesSendOptions == b.AppliesSendOptions && slices.Equal(a.Unopened, b.Unopened) && sameOverrides
}

// sameActivity compares the states of the site, its queues and its spools.
func sameActivity(a, b httpapi.SiteReport, elapsed time.Duration) bool {
	sameSpool := func(x, y httpapi.SiteSpool) bool {
		sameCounts := sameProgress(x.SiteAccount, y.SiteAccount) && sameWork(x.Work, y.Work, elapsed)
		sameFiles := sameState(x.SiteState, y.SiteState, elapsed) && sameCounts
		return x.Name == y.Name && x.Kind == y.Kind && sameFiles && slices.Equal(x.Clusters, y.Clusters)
	}
	return sameState(a.SiteState, b.SiteState, elapsed) && slices.Equal(a.Sends, b.Sends) && slices.EqualFunc(a.Spools, b.Spools, sameSpool)
}

// sameWork compares two states of a worker. The rate counts only when it becomes or ceases to be zero.
func sameWork(a, b *httpapi.Work, elapsed time.Duration) bool {
	if a == nil || b == nil {
		return a == b
	}
	sameFiles := a.Files == b.Files && hasAged(int64(a.OldestS), int64(b.OldestS), elapsed)
	samePace := (a.FilesPerS > 0) == (b.FilesPerS > 0)
	sameState := a.State == b.State && a.Urgent == b.Urgent && a.Program == b.Program
	return sameState && a.Outbox == b.Outbox && sameFiles && samePace
}

// sameProgress compares what remains to be sent. The speed counts only when it becomes or ceases to be zero.
func sameProgress(a, b httpapi.SiteAccount) bool {
	remaining := func(c *httpapi.Account) httpapi.Account {
		if c == nil {
			return httpapi.Account{Counting: true}
		}
		return httpapi.Account{ToGo: c.ToGo, Failed: c.Failed, SentBytes: c.SentBytes, BytesPerS: min(c.BytesPerS, 1), Counting: c.Counting}
	}
	return a.Path == b.Path && a.Copied == b.Copied && remaining(a.Account) == remaining(b.Account)
}

// sameTotals compares the sizes, and the entries that are delivered.
func sameTotals(a, b httpapi.SiteSpool) bool {
	totals := func(c *httpapi.Account) httpapi.Account {
		if c == nil {
			return httpapi.Account{}
		}
		return httpapi.Account{Delivered: c.Delivered, Directories: c.Directories, DeliveredBytes: c.DeliveredBytes, ToGoBytes: c.ToGoBytes}
	}
	return totals(a.Account) == totals(b.Account)
}

// sameLeftOut compares the entries that are left out. It ignores the examples, which may differ between two scans of
// an idle directory.
func sameLeftOut(a, b httpapi.SiteSpool) bool {
	sameCount := func(x, y httpapi.LeftOut) bool { return x.Kind == y.Kind && x.Entries == y.Entries }
	return slices.EqualFunc(a.LeftOut, b.LeftOut, sameCount)
}

func sameState(a, b httpapi.SiteState, elapsed time.Duration) bool {
	sameFiles := a.Files == b.Files && a.Dead == b.Dead && hasAged(a.OldestS, b.OldestS, elapsed)
	return sameFiles && sameCondition(a, b)
}

func sameCondition(a, b httpapi.SiteState) bool {
	sameProblem := a.Status == b.Status && a.Code == b.Code
	sameText := a.Reason == b.Reason && a.Remedy == b.Remedy
	return sameProblem && sameText && reflect.DeepEqual(a.Detail, b.Detail)
}

func sameRetained(a, b httpapi.Retained, elapsed time.Duration) bool {
	return a.Files == b.Files && a.Failed == b.Failed && hasAged(int64(a.OldestS), int64(b.OldestS), elapsed)
}

// hasAged reports whether two ages in seconds have the same start, or are both absent.
func hasAged(before, after int64, elapsed time.Duration) bool {
	bothAbsent := before == 0 && after == 0
	return bothAbsent || (time.Duration(after-before)*time.Second-elapsed).Abs() <= ageTolerance
}

// ReportOf returns the report of a node with the given status and spools.
func ReportOf(st httpapi.Status, spools []httpapi.Spool) httpapi.SiteReport {
	r := httpapi.SiteReport{Name: st.Name, Version: st.Version, Windows: message.ThisSystem.IsWindows(), SiteState: stateOf(st.Condition())}
	totals := httpapi.TotalsOf(spools...)
	r.Files = totals.Files
	r.OldestS = int64(totals.OldestS)
	r.Dead = totals.Dead
	queued := map[string]int{}
	failedAt := map[string]int{}
	for _, s := range spools {
		one := httpapi.SiteSpool{Name: s.Name, Kind: s.Kind, SiteState: stateOf(s.Condition()), Work: reportedWork(s.Work)}
		one.Files = s.Queued + s.InFlight
		one.OldestS = int64(s.OldestS)
		one.Dead = httpapi.TotalsOf(s).Dead
		if s.Kind == httpapi.KindOutbox {
			one.SiteAccount = httpapi.SiteAccountOf(s)
		}
		if slices.ContainsFunc(spools, func(in httpapi.Spool) bool { return in.Work != nil && in.Work.Outbox == s.Name }) {
			one.Clusters = s.Clusters
		}
		if retainedFilesLinger(s) {
			one.Retained = s.Retained
			r.Retained = r.Retained.Plus(s.Retained)
		}
		for _, t := range s.Targets {
			queued[t.Cluster] += t.Queued + t.InFlight
		}
		for _, pool := range s.Pools {
			queued[pool.Cluster] += pool.Files
		}
		for cluster, jobs := range s.FailedAt {
			failedAt[cluster] += jobs
		}
		r.Spools = append(r.Spools, one)
	}
	slices.SortStableFunc(r.Spools, func(a, b httpapi.SiteSpool) int {
		return spool.WorstFirst(spool.Status(a.Status), spool.Status(b.Status))
	})
	for _, cluster := range slices.Sorted(maps.Keys(queued)) {
		r.Sends = append(r.Sends, httpapi.SiteQueue{Cluster: cluster, Queued: queued[cluster]})
	}
	r.Jobs = httpapi.SiteStagesOf(stagesOf(spools)).WithFailures(failedAt)
	return r.Bounded()
}

// reportedWork omits the figures of a worker that keeps up, because each of its files would cause two reports.
func reportedWork(w *httpapi.Work) *httpapi.Work {
	if w != nil && w.State == httpapi.WorkOK && w.OldestS < retainedAge.Seconds() {
		return &httpapi.Work{State: w.State, Urgent: w.Urgent, Outbox: w.Outbox, Program: w.Program}
	}
	return w
}

// retainedFilesLinger reports whether a spool's retained files belong in a report.
func retainedFilesLinger(s httpapi.Spool) bool {
	kept := s.Retained
	outboxWarns := kept.Files > 0 && s.Code == spool.CodeRetained
	return kept.Failed > 0 || kept.OldestS >= retainedAge.Seconds() || outboxWarns
}

func stateOf(c spool.Condition) httpapi.SiteState {
	s := httpapi.SiteState{
		Status: string(cmp.Or(c.Status, spool.StatusOK)),
		Reason: c.Reason,
		Remedy: c.Remedy,
		Code:   c.Code,
		Detail: c.Detail,
	}
	if !c.Since.IsZero() {
		s.SinceS = int64(time.Since(c.Since).Seconds())
	}
	return s
}

// The unfinished jobs of a cluster alone cause a report when they change by minJobChange, and by one in jobChangeRatio.
// A consumer that keeps up with a trickle of files thus costs no traffic. Smaller changes travel with the next report.
const minJobChange, jobChangeRatio = 10, 10

// stagesOf sums up the jobs of all outboxes by cluster, sorted by name.
func stagesOf(spools []httpapi.Spool) (stages []httpapi.Stage) {
	sums := map[string]httpapi.Stage{}
	for _, s := range spools {
		for _, stage := range s.Stages {
			sums[stage.Cluster] = sums[stage.Cluster].Plus(stage)
		}
	}
	for _, cluster := range slices.Sorted(maps.Keys(sums)) {
		stages = append(stages, sums[cluster])
	}
	return stages
}

// similarStage reports whether the reported jobs can stand for the next ones. The end of the last job is always news,
// because an autoscaler would otherwise keep its workers.
func similarStage(reported, next httpapi.Stage) bool {
	if reported.Cluster != next.Cluster || reported.AtLeast != next.AtLeast {
		return false
	}
	isReleased := reported.Held > 0 && next.Held == 0 // the pool may have shrunk to nothing meanwhile
	return !isReleased && similarCount(reported.Unfinished, next.Unfinished) && similarCount(reported.Available(), next.Available())
}

func similarCount(reported, next int) bool {
	if next == 0 {
		return reported == 0
	}
	return max(next-reported, reported-next) < max(minJobChange, reported/jobChangeRatio)
}
