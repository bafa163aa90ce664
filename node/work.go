package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/receiving"
	"github.com/bucket-relay/bucket-relay/node/sending"
	"github.com/bucket-relay/bucket-relay/node/status"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector/cache"
)

// Worker is the view of a site that the command work needs. Its methods are safe for concurrent use.
type Worker struct{ n *Node }

// Worker returns the node as a worker. The node must be a site whose inboxes have the option worker.
func (n *Node) Worker() Worker { return Worker{n} }

// Cache returns the value for each.Config.Cache. It is nil unless an inbox has config.Collector.IsOfWork.
func (w Worker) Cache() *cache.Jobs { return w.n.cache }

func (n *Node) newCache() *cache.Jobs {
	for _, c := range n.cfg.Collectors {
		if c.IsOfWork {
			return cache.New(cache.Config{
				Tries:       c.Tries,
				LeaseTime:   func() time.Duration { return n.leaseTime(c.Cluster) },
				IsConnected: func() bool { return n.network.Outage() == nil && n.Worker().Registration().OK() },
				Logger:      n.log.With("component", "work"),
			})
		}
	}
	return nil
}

// leaseTime returns the failover_after of a cluster, but at most the default. An operator can move the jobs of a silent
// worker earlier, also with `never`, and a short lease costs only a query.
func (n *Node) leaseTime(cluster fsm.ClusterName) time.Duration {
	table, _ := n.network.Table()
	return min(cmp.Or(table.Clusters[cluster].FailoverAfter, fsm.DefaultFailoverAfter), fsm.DefaultFailoverAfter)
}

// dropResults implements receiving.Config.DropResults.
func (n *Node) dropResults(ctx context.Context, ids []spool.TrackingID) error {
	return n.outboxes.Results.Drop(ctx, ids)
}

// heldJobs implements receiving.Config.HeldJobs. Workers that send to their own pool hold no jobs, because their results
// would wait for the capacity that they take.
func (n *Node) heldJobs() int {
	for _, u := range n.cfg.Uploaders {
		if slices.Contains(u.Nexthop.Clusters(), n.cfg.Collectors[0].Cluster) {
			return 0
		}
	}
	return n.outboxes.Results.Held()
}

// withJobs connects the outboxes to the jobs of the inboxes.
func (n *Node) withJobs(cfg sending.Config) sending.Config {
	cfg.Jobs = n.inboxes
	if n.cache != nil {
		cfg.AwaitSend = n.cache.AwaitSend
	}
	return cfg
}

// Registration returns why an inbox is not in the table. The condition is healthy if all are.
func (w Worker) Registration() (worst spool.Condition) {
	for _, r := range w.n.network.Collectors.Registrations() {
		worst = spool.Worst(worst, r.Condition)
	}
	return worst
}

// Rejection returns why the members reject the node's token, or "".
func (w Worker) Rejection() string {
	if c := w.n.network.Status(new(httpapi.Status)); c.Code == spool.CodeToken {
		return c.Reason
	}
	return ""
}

// Outage returns the cause if no member has been usable for a while.
func (w Worker) Outage() error { return w.n.network.Outage() }

// Jobs counts the files in the inboxes. It reads the disk.
func (w Worker) Jobs() (receiving.Jobs, error) { return w.n.inboxes.Jobs() }

// SetDraining asks the senders to assign no more files to the node, or to do so again. After a drain, the node rejects
// new jobs until it is closed.
func (w Worker) SetDraining(ctx context.Context, isDraining bool) error {
	if isDraining {
		w.n.state.SetPhase(status.Stopping)
		w.n.inboxes.BeginLeaving()
	}
	return w.n.network.AtServer(ctx, func(ctx context.Context, server *httpapi.Client) error {
		return server.DrainSite(ctx, w.n.id.Get().NodeID, isDraining)
	})
}

const (
	settlePoll = 50 * time.Millisecond
	reportTime = receiving.ReportTime
)

// ErrSilentSender is returned by [Worker.Settle].
var ErrSilentSender = errors.New("a sender has neither taken its job back nor asked for the outcome within " + reportTime.String())

// Settle sends the results, and waits until the senders have confirmed how their jobs have ended. If it returns
// early, the error is the cause: the deadline, the end of ctx, an outage, an unreadable inbox or
// ErrSilentSender. No command may be running. Only CheckDisposable, Leave and Close may follow it.
func (w Worker) Settle(ctx context.Context, deadline time.Time) error {
	ctx, cancel := context.WithDeadlineCause(ctx, deadline, errors.New("--flush-timeout has passed"))
	flushed := make(chan struct{})
	go func() {
		defer close(flushed)
		w.n.outboxes.Results.BeginLeaving(ctx)
		w.n.outboxes.Flusher.FlushFinished(ctx, deadline)
	}()
	defer func() {
		cancel()
		<-flushed
	}()
	// The time without a transfer is counted in polls, because an overloaded worker is slow to respond to its senders too.
	var quiet time.Duration
	for await.Sleep(ctx, settlePoll) {
		if err := w.Outage(); err != nil {
			return err
		}
		jobs, err := w.Jobs()
		if err != nil {
			return err
		}
		quiet += settlePoll
		isPatient := quiet < reportTime
		hasJobs := jobs != receiving.Jobs{}
		switch {
		case jobs.Sending+jobs.Unverified > 0: // a sender may need minutes to verify a large job
			quiet = 0
		case hasJobs && isPatient, jobs.Unreleased > 0, !isClosed(flushed):
			continue
		case hasJobs:
			return ErrSilentSender
		default:
			return nil
		}
	}
	return context.Cause(ctx)
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// ErrOnlyCopies is returned by [Worker.CheckDisposable].
var ErrOnlyCopies = errors.New("the worker has files of which no other node may have a copy")

// CheckDisposable returns ErrOnlyCopies unless all results are delivered, and the senders have a copy of every unfinished
// job. No command may be running.
func (w Worker) CheckDisposable(ctx context.Context) error {
	w.n.outboxes.Flusher.Count(ctx) // a backlog that stays uncounted is not delivered
	sentences, wouldLose := w.n.inboxes.LeftBehind()
	if !wouldLose {
		sentences = nil
	}
	jobs, err := w.Jobs()
	if err != nil {
		sentences = append(sentences, "cannot count the jobs: "+err.Error())
	}
	if jobs.Unverified > 0 {
		sentences = append(sentences, fmt.Sprintf("jobs that their sender could not take back: %d", jobs.Unverified))
	}
	for _, b := range w.n.outboxes.Flusher.Backlogs() {
		if !b.IsDelivered() || b.Retained > 0 {
			sentences = append(sentences, fmt.Sprintf("results in the outbox: %d", b.Unsent+b.Failed+b.Retained))
		}
	}
	if len(sentences) == 0 {
		return nil
	}
	return fmt.Errorf("%w (%s)", ErrOnlyCopies, strings.Join(sentences, "; "))
}

// Leave removes the node from the table and from the list of sites. The caller must then close the node.
func (w Worker) Leave(ctx context.Context) error { return w.n.network.Departure.Leave(ctx) }
