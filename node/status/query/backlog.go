package query

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network"
)

const (
	// backlogPatience is how long a lookup waits for a member, from the start of the query.
	backlogPatience = 500 * time.Millisecond
	// lateMemory is how long lookups do not wait for a member after its query has ended late.
	lateMemory = 10 * time.Second
	// maxBacklogAge is how long a member's response can stand in for the next one.
	maxBacklogAge = time.Minute
)

// Backlogs sums up the jobs of all nodes. A service may look up a cluster before each upload, so a lookup does not wait
// for a slow or hung member. The member's query continues, and serves the next lookups. Safe for concurrent use.
type Backlogs struct {
	cfg  Config
	life context.Context

	mu      sync.Mutex
	members map[string]*memberSpools // by node id and name
	queries sync.WaitGroup           // grows only under mu, and only until life ends
}

// memberSpools has the state of the queries to one member.
type memberSpools struct {
	running  chan struct{} // closed at the end of the running query; nil if there is none
	deadline time.Time     // until when lookups wait for the running query

	last    response[httpapi.Spools]
	ended   time.Time // when last was set
	wasLate bool      // that query took longer than backlogPatience
}

// NewBacklogs returns the Backlogs of an Overview's network. Its queries end with life. The caller must run [Backlogs.Wait].
func NewBacklogs(life context.Context, o *Overview) *Backlogs {
	return &Backlogs{cfg: o.cfg, life: life}
}

// Wait returns when life has ended, and no query runs.
func (b *Backlogs) Wait() {
	<-b.life.Done()
	b.mu.Lock()
	b.members = nil // a lookup that holds the lock may still start queries, but no later one does
	b.mu.Unlock()
	b.queries.Wait()
}

// Of returns the jobs that all nodes have for a cluster. It queries the other members, and takes the last reports
// of the sites.
func (b *Backlogs) Of(ctx context.Context, cluster string) httpapi.ClusterBacklog {
	others, _ := b.cfg.Network.Others()
	members := b.startQueries(others)
	nodes := []httpapi.NodeSpools{{Name: b.cfg.Name, NodeID: b.cfg.NodeID, Spools: b.cfg.Reporter.Spools().Spools}}
	var outdated []string
	for _, o := range others {
		resp, isCurrent := b.await(ctx, o, members[o.NodeID+o.Name])
		if !isCurrent {
			outdated = append(outdated, o.Name+": responds slowly, and counts as of its last response")
		}
		nodes = append(nodes, httpapi.NodeSpools{Name: o.Name, NodeID: o.NodeID, Error: resp.failure(), Spools: resp.value.Spools})
	}
	nodes = sortByName(withSiteSpools(nodes, b.cfg.Network.Sites()), func(n httpapi.NodeSpools) (name, id string) { return n.Name, n.NodeID })
	sum := backlogOf(nodes, cluster)
	sum.Gaps = append(sum.Gaps, outdated[:min(len(outdated), httpapi.MaxBacklogGaps-len(sum.Gaps))]...)
	sum.Partial = len(sum.Gaps) > 0
	return sum
}

// startQueries returns the nodes that can be queried, each with a running query. It forgets the other nodes.
func (b *Backlogs) startQueries(others []network.Other) map[string]*memberSpools {
	b.mu.Lock()
	defer b.mu.Unlock()
	members := map[string]*memberSpools{}
	for _, o := range others {
		if o.Client == nil || b.life.Err() != nil {
			continue
		}
		m := cmp.Or(b.members[o.NodeID+o.Name], &memberSpools{})
		members[o.NodeID+o.Name] = m
		if m.running != nil {
			continue
		}
		m.running = make(chan struct{})
		m.deadline = time.Now()
		if isSlow := m.wasLate && time.Since(m.ended) < lateMemory; !isSlow && !o.Lost {
			m.deadline = m.deadline.Add(backlogPatience)
		}
		b.queries.Go(func() { b.query(o, m) })
	}
	b.members = members
	return members
}

func (b *Backlogs) query(o network.Other, m *memberSpools) {
	ctx, cancel := context.WithTimeout(b.life, queryTimeout)
	defer cancel()
	started := time.Now()
	resp := queryOne(ctx, o, func(ctx context.Context, c *httpapi.Client) (httpapi.Spools, error) { return c.Spools(ctx) })

	b.mu.Lock()
	defer b.mu.Unlock()
	m.last = resp
	m.ended = time.Now()
	m.wasLate = m.ended.Sub(started) > backlogPatience
	close(m.running)
	m.running = nil
}

// await returns a node's response or failure. isCurrent is false for the response to an earlier query. m may be nil.
func (b *Backlogs) await(ctx context.Context, o network.Other, m *memberSpools) (_ response[httpapi.Spools], isCurrent bool) {
	if m == nil {
		return response[httpapi.Spools]{Other: o, err: errors.New(cmp.Or(o.Why, "was not queried, because this node stops"))}, true
	}
	b.mu.Lock()
	running, deadline := m.running, m.deadline
	b.mu.Unlock()
	if running != nil {
		ctx, cancel := context.WithDeadline(ctx, deadline)
		defer cancel()
		select {
		case <-running:
		case <-ctx.Done():
		}
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	switch hasEnded := running == nil || m.running != running; {
	case hasEnded:
		return m.last, true
	case m.last.err == nil && !o.Lost && time.Since(m.ended) < maxBacklogAge:
		return m.last, false
	}
	return response[httpapi.Spools]{Other: o, err: context.DeadlineExceeded}, true
}

func backlogOf(nodes []httpapi.NodeSpools, cluster string) (sum httpapi.ClusterBacklog) {
	for _, n := range nodes {
		jobs, gap := jobsOfNode(n, cluster)
		sum.Unfinished += jobs.Unfinished
		sum.Failed += jobs.Failed
		if n.Site != nil {
			sum.Available += n.Site.AvailableJobs(jobs)
		} else {
			sum.Available += jobs.Available()
		}
		if gap == "" && jobs.AtLeast {
			gap = "has files that it has not counted or routed yet"
		}
		if gap != "" && len(sum.Gaps) < httpapi.MaxBacklogGaps {
			sum.Gaps = append(sum.Gaps, n.Name+": "+gap)
		}
	}
	sum.Partial = len(sum.Gaps) > 0
	return sum
}

// jobsOfNode returns a node's jobs for a cluster. gap says why they may be wrong, or is empty.
func jobsOfNode(n httpapi.NodeSpools, cluster string) (jobs httpapi.Stage, gap string) {
	if n.Error != "" {
		return httpapi.Stage{}, n.Error
	}
	if n.Site != nil {
		return jobsOfSite(*n.Site, cluster)
	}
	for _, s := range n.Spools {
		stage, found := findStage(s.Stages, cluster)
		jobs = jobs.Plus(stage)
		isTarget := slices.ContainsFunc(s.Targets, func(t httpapi.Target) bool { return t.Cluster == cluster })
		sends := isTarget || slices.Contains(s.Clusters, cluster)
		if sends && !found {
			gap = "has an outbox that is not open"
		}
	}
	return jobs, gap
}

func jobsOfSite(site httpapi.Site, cluster string) (jobs httpapi.Stage, gap string) {
	jobs, found := findStage(site.Stages, cluster)
	hasQueue := slices.ContainsFunc(site.Sends, func(q httpapi.SiteQueue) bool { return q.Cluster == cluster })
	hasUnattributedFiles := len(site.Stages) == 0 && len(site.Sends) == 0 && site.Backlog > 0
	switch {
	case found && site.Silent:
		return jobs, "is silent, and counts as of its last report"
	case !found && (hasQueue || hasUnattributedFiles):
		return jobs, "does not report its jobs for this cluster"
	}
	return jobs, ""
}

func findStage(stages []httpapi.Stage, cluster string) (_ httpapi.Stage, found bool) {
	for _, s := range stages {
		if s.Cluster == cluster {
			return s, true
		}
	}
	return httpapi.Stage{}, false
}
