package chain

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// Network is what the nodes of a network have reported.
type Network struct {
	Table httpapi.Clusters
	Pools []httpapi.InvitedPool
	Nodes []Node
}

// Node is a member or a site.
type Node struct {
	Name   string
	Spools []httpapi.Spool // nil if the node has not been asked, or has not responded
	Site   *httpapi.Site   // the last report of a site, which stands in for Spools
	Gap    string          // see [httpapi.StageGap]; empty if the figures are current
}

// isWorker reports whether the node is a worker of the command work.
func (n Node) isWorker() bool { return n.Site != nil && n.Site.WorkerOf != "" }

// stage collects the figures of one cluster.
type stage struct {
	httpapi.StageJobs
	isStage   bool
	slots     int
	invitedTo []string // the clusters for results according to the invitations
	// failedLater counts the failed jobs that have entered the chain at an earlier stage. failedResults has the outboxes of
	// earlier stages that keep failed results, which may belong to the same jobs.
	failedLater   int
	failedResults []httpapi.FailedJobs
}

// tally has the stages by name.
type tally struct {
	stages    map[string]*stage
	clusterOf map[string]string // by the id of a collector
	memberOf  map[string]string // the member of each stage's token, by the token's id
}

// Stages returns the stages in the order of their chains.
func (n Network) Stages() (list httpapi.StageList) {
	t := tally{stages: map[string]*stage{}, clusterOf: map[string]string{}, memberOf: map[string]string{}}
	for name, cluster := range n.Table.Clusters {
		t.stages[name] = &stage{StageJobs: httpapi.StageJobs{Name: name}}
		for _, c := range cluster.Collectors {
			t.clusterOf[c.ID] = name
		}
	}
	for _, pool := range n.Pools {
		t.addInvitations(pool)
	}
	for _, node := range n.Nodes {
		t.addNode(node)
		if node.Gap != "" {
			list.Gaps = append(list.Gaps, t.gapOf(node))
		}
	}
	list.MoreGaps = max(0, len(list.Gaps)-httpapi.MaxStageGaps)
	list.Gaps = list.Gaps[:len(list.Gaps)-list.MoreGaps]

	for _, s := range t.stages {
		s.complete()
	}
	maps.DeleteFunc(t.stages, func(_ string, s *stage) bool { return !s.isStage && s.Failed == 0 })
	list.Stages = []httpapi.StageJobs{}
	for _, s := range t.inOrder() {
		s.IsSlowest = t.isSlowest(s)
		list.Stages = append(list.Stages, s.StageJobs)
	}
	return list
}

// at returns the figures of a cluster. If the table lacks the cluster, the figures are discarded.
func (t tally) at(cluster string) *stage { return cmp.Or(t.stages[cluster], &stage{}) }

func (t tally) addInvitations(pool httpapi.InvitedPool) {
	s := t.at(pool.Name)
	s.isStage = true
	for _, inv := range pool.Invitations {
		t.memberOf[inv.TokenID] = inv.Member()
		if inv.Results != "" {
			s.invitedTo = append(s.invitedTo, inv.Results)
		}
	}
}

// hostOf returns the name under which an operator knows the machine of a node.
func (t tally) hostOf(n Node) string {
	if !n.isWorker() {
		return n.Name
	}
	return cmp.Or(t.memberOf[n.Site.Token], n.Site.Host, n.Name)
}

func (t tally) gapOf(n Node) httpapi.StageGap {
	if !n.isWorker() {
		return httpapi.StageGap{Node: n.Name, Reason: n.Gap, MayHideFailures: true}
	}
	return httpapi.StageGap{Node: n.Name, Reason: "(a worker on " + t.hostOf(n) + ") " + n.Gap}
}

func (t tally) addNode(n Node) {
	spools := n.Spools
	if isReport := spools == nil && n.Site != nil; isReport {
		if hasVanished := n.isWorker() && n.Site.Silent; hasVanished { // its senders count its jobs
			return
		}
		spools = n.Site.Spools
		t.addOutbox(n, httpapi.Spool{Stages: n.Site.Stages, FailedAt: n.Site.FailedAt}, n.isWorker())
	}
	for _, sp := range spools {
		if sp.Work != nil {
			t.addWorker(n, sp, spools)
		}
		hasResults := slices.ContainsFunc(spools, func(in httpapi.Spool) bool { return in.Work != nil && in.Work.Outbox == sp.Name })
		t.addOutbox(n, sp, hasResults)
	}
}

func (t tally) addWorker(n Node, inbox httpapi.Spool, ofNode []httpapi.Spool) {
	w := inbox.Work
	s := t.at(t.clusterOf[inbox.Name])
	s.isStage = true
	s.Running += max(0, w.Running)
	s.Waiting += max(0, w.Files-w.Running)
	if w.Program != "" {
		s.Commands = append(s.Commands, w.Program)
	}
	for _, outbox := range ofNode {
		if outbox.Kind == httpapi.KindOutbox && outbox.Name == w.Outbox {
			s.To = append(s.To, outbox.Clusters...)
		}
	}
	if w.State != httpapi.WorkStopped {
		s.Workers = append(s.Workers, t.hostOf(n))
		s.slots += max(1, w.Slots)
		s.PerMinute += 60 * max(0, w.FilesPerS)
	}
}

// addOutbox adds the jobs of a sender. hasResults says that the outbox gets the results of a worker.
func (t tally) addOutbox(n Node, outbox httpapi.Spool, hasResults bool) {
	failedAt := outbox.FailedAt
	if len(failedAt) == 0 { // version 0.12.0 does not know at which stage a job has failed
		failedAt = map[string]int{}
		for _, jobs := range outbox.Stages {
			failedAt[jobs.Cluster] = jobs.Failed
		}
	}
	entered := map[string]int{}
	for _, jobs := range outbox.Stages {
		s := t.at(jobs.Cluster)
		s.Waiting += max(0, jobs.Unfinished-deliveredTo(jobs.Cluster, outbox))
		s.AtLeast = s.AtLeast || jobs.AtLeast
		entered[jobs.Cluster] = jobs.Failed
	}
	for cluster, jobs := range failedAt {
		s := t.at(cluster)
		failed := httpapi.FailedJobs{Node: n.Name, IsSite: n.Site != nil, Jobs: jobs}
		switch {
		case jobs <= 0:
		case !hasResults:
			s.addFailed(failed)
			s.failedLater += max(0, jobs-entered[cluster])
		case !n.isWorker(): // the command work passes a failure on at once
			s.failedResults = append(s.failedResults, failed)
		}
	}
}

// deliveredTo counts the unfinished jobs of an outbox that the workers of a cluster have got.
func deliveredTo(cluster string, outbox httpapi.Spool) (jobs int) {
	for _, target := range outbox.Targets {
		if target.Cluster == cluster {
			jobs += target.Retained.Files - target.Retained.Failed
		}
	}
	return jobs
}

func (s *stage) addFailed(failed httpapi.FailedJobs) {
	s.Failed += failed.Jobs
	if last := len(s.FailedFrom) - 1; last >= 0 && s.FailedFrom[last].Node == failed.Node { // another outbox of that node
		s.FailedFrom[last].Jobs += failed.Jobs
		return
	}
	s.FailedFrom = append(s.FailedFrom, failed)
}

// complete sorts the lists. It also counts the failed results that no first sender has a job for, as after an upload with curl.
func (s *stage) complete() {
	covered := s.failedLater
	for _, failed := range s.failedResults {
		counted := min(covered, failed.Jobs)
		covered -= counted
		failed.Jobs -= counted
		if failed.Jobs > 0 {
			s.addFailed(failed)
		}
	}
	slices.SortStableFunc(s.FailedFrom, func(a, b httpapi.FailedJobs) int { return cmp.Compare(b.Jobs, a.Jobs) })
	if len(s.Workers) == 0 {
		s.To = append(s.To, s.invitedTo...)
	}
	for _, names := range []*[]string{&s.To, &s.Commands, &s.Workers} {
		slices.SortFunc(*names, httpapi.CompareNames)
		*names = slices.Compact(*names)
	}
	s.PerMinute = math.Round(s.PerMinute*10) / 10
}

// inOrder returns the stages so that each comes before its successors, and a chain stays together.
func (t tally) inOrder() (ordered []*stage) {
	predecessors := map[string]int{}
	for _, s := range t.stages {
		for _, next := range s.To {
			predecessors[next]++
		}
	}
	isListed := map[string]bool{}
	var list func(name string)
	list = func(name string) {
		s := t.stages[name]
		if s == nil || isListed[name] {
			return
		}
		isListed[name] = true
		ordered = append(ordered, s)
		for _, next := range s.To {
			predecessors[next]--
			if predecessors[next] == 0 {
				list(next)
			}
		}
	}
	names := slices.SortedFunc(maps.Keys(t.stages), httpapi.CompareNames)
	for _, name := range slices.DeleteFunc(slices.Clone(names), func(name string) bool { return predecessors[name] > 0 }) {
		list(name)
	}
	for _, name := range names { // the stages of loops
		list(name)
	}
	return ordered
}

// hasBacklog reports whether more jobs wait than the workers begin at once, or finish within a second.
func (s *stage) hasBacklog() bool { return s.Waiting > s.slots && float64(s.Waiting) > s.PerMinute/60 }

// isSlowest reports whether a stage is the last one with a backlog in a chain of several.
func (t tally) isSlowest(s *stage) bool {
	if !s.hasBacklog() {
		return false
	}
	isReached := map[string]bool{s.Name: true}
	for later := slices.Clone(s.To); len(later) > 0; later = later[1:] {
		next := t.stages[later[0]]
		if next == nil || isReached[next.Name] {
			continue
		}
		if next.hasBacklog() {
			return false
		}
		isReached[next.Name] = true
		later = append(later, next.To...)
	}
	for _, other := range t.stages {
		if other != s && slices.Contains(other.To, s.Name) {
			return true
		}
	}
	return len(isReached) > 1
}
