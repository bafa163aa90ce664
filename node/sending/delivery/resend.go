package delivery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// maxResendBytes ends a batch of copies, so that sending starts early and progress is visible.
const maxResendBytes = 64 << 20

// Resend sends archived files of one outbox again. It is not safe for concurrent use.
type Resend struct {
	env         *environment
	uploader    *Uploader
	to          string // the only queue, or "" for the queues that the rules choose
	ignoreRules bool
	queues      map[string]bool // that have received files
}

// NewResend prepares a resend. to is empty, a collector, or CLUSTER@COLLECTOR. A collector gets only
// the files that the rules send to its cluster, unless ignoreRules is set. NewResend returns ErrTarget
// for an unknown collector.
func (u *Uploader) NewResend(to string, ignoreRules bool) (*Resend, error) {
	if to != "" && !strings.Contains(to, "@") {
		cluster, ok := u.clusterOf(fsm.CollectorID(to))
		if !ok {
			return nil, targetError("inbox %s is not registered; %s lists the names and ids", to, message.Run("collectors").With("--wide").Mention())
		}
		to = outbox.QueueName(string(cluster), to)
	}
	if to != "" {
		if _, err := u.checkTarget("", to); err != nil {
			return nil, err
		}
	}
	return &Resend{env: &u.environment, uploader: u, to: to, ignoreRules: ignoreRules, queues: map[string]bool{}}, nil
}

func (u *Uploader) clusterOf(id fsm.CollectorID) (fsm.ClusterName, bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for name, cl := range u.router.Table.Clusters {
		if slices.ContainsFunc(cl.Collectors, func(c fsm.Collector) bool { return c.ID == id }) {
			return name, true
		}
	}
	return "", false
}

// Queue returns the only queue of the resend, or "" if the rules choose.
func (r *Resend) Queue() string { return r.to }

// Skips returns why a file is not resent, or "" if it is.
func (r *Resend) Skips(f outbox.Archived) (reason string) {
	if r.ignoreRules {
		return ""
	}
	routes := r.uploader.routes()
	if why := routes.Selection.FilterReason(f.Name); why.Text != "" {
		return why.Text
	}
	clusters, why := routes.Rules.Clusters(f.Name, f.Size)
	if len(clusters) == 0 {
		return why.Text
	}
	if cluster, _, _ := outbox.CutQueueName(r.to); r.to != "" && !slices.Contains(clusters, fsm.ClusterName(cluster)) {
		return "the rules do not send it to cluster " + cluster
	}
	return ""
}

// IsPending reports whether all collectors that the resend would give a file to are still due to get
// its original, from their queues or their dead letters. Such a file is not resent.
func (r *Resend) IsPending(f outbox.Archived) bool {
	if !f.Unarchived() {
		return false
	}
	routes := r.uploader.routes()
	if name, _, _ := outbox.CutQueueName(r.to); r.to != "" {
		return f.IsPendingFor(intake.Recipient{Queue: r.to, Fixed: routing.IsAll(routes.Table.Clusters[fsm.ClusterName(name)].Mode)})
	}
	clusters, _ := routes.Rules.Clusters(f.Name, f.Size)
	for _, name := range clusters {
		if routes.AwaitsWorker(name) && !f.IsPendingFor(intake.Recipient{Queue: outbox.QueueName(string(name), "")}) {
			return false
		}
		cl := routes.Table.Clusters[name]
		for _, c := range cl.Collectors {
			to := intake.Recipient{Queue: outbox.QueueName(string(name), string(c.ID)), Fixed: routing.IsAll(cl.Mode)}
			if c.State != fsm.StateDraining && !f.IsPendingFor(to) {
				return false
			}
		}
	}
	return len(clusters) > 0
}

func (r *Resend) admit(f intake.File) intake.File {
	routed := intake.File{To: []intake.Recipient{{Queue: r.to, Fixed: !strings.HasSuffix(r.to, "@")}}}
	if r.to == "" {
		routed = r.uploader.admit(f)
	}
	for _, to := range routed.To {
		r.queues[to.Queue] = true
	}
	return routed
}

// ResendProgress receives the progress of [Resend.Run].
type ResendProgress interface {
	// Done reports that a file is queued, or why it is not.
	Done(f outbox.Archived, err error)
	// Waiting reports that the resend waits, and why. It is called repeatedly.
	Waiting(reason string)
}

// Run queues the files in their order. It waits for free space while the outbox has files to deliver.
// In an ordered outbox, it stops at the first file that cannot be queued.
//
// Requests overtake each other, and a collector with on_conflict: replace rejects an overtaken version. Run
// therefore lets one version of a name leave before it queues the next, unless the queue is held up.
func (r *Resend) Run(ctx context.Context, files []outbox.Archived, progress ResendProgress) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.env.ctx, cancel)()
	pending := map[string]bool{} // names that may still be queued
	for len(files) > 0 {
		if pending[files[0].Name] {
			queued := time.Now()
			if err := poll(ctx, func() bool { return !r.isSending(queued) }, progress, "for an earlier file of the same name to be delivered"); err != nil {
				return err
			}
			clear(pending)
		}
		n := cutResendBatch(files, pending)
		if err := r.queueBatch(ctx, files[:n], progress); err != nil {
			return err
		}
		files = files[n:]
	}
	return nil
}

// cutResendBatch returns how many of the leading files form the next batch, and adds their names to pending. The
// batch ends before a name that is pending.
func cutResendBatch(files []outbox.Archived, pending map[string]bool) (n int) {
	var size int64
	for _, f := range files[:min(len(files), schedule.MaxBatchFiles)] {
		exceedsBatch := n > 0 && size+f.Size > maxResendBytes
		if pending[f.Name] || exceedsBatch {
			break
		}
		pending[f.Name] = true
		size += f.Size
		n++
	}
	return n
}

func (r *Resend) queueBatch(ctx context.Context, batch []outbox.Archived, progress ResendProgress) (err error) {
	var errs []error
	queue := func() bool {
		mayFreeSpace := r.env.outbox.Stats().Claimed > 0
		errs, err = r.env.outbox.Resend(ctx, batch, r.admit)
		r.uploader.endClaim()
		return !errors.Is(err, spool.ErrFull) || errs != nil || !mayFreeSpace
	}
	if err := poll(ctx, queue, progress, "for queued files to be delivered, because the outbox's disk is nearly full"); err != nil {
		return err
	}
	if err != nil {
		return fmt.Errorf("resend %s: %w", batch[0].Name, err)
	}
	for i, f := range batch {
		progress.Done(f, errs[i])
		if errs[i] != nil && r.env.outbox.Ordered() {
			return fmt.Errorf("%s could not be queued, and an ordered outbox sends no later file without it", f.Path)
		}
	}
	return nil
}

// isSending reports whether a queue of the resend has files from before a time and is delivering them.
func (r *Resend) isSending(before time.Time) bool {
	return slices.ContainsFunc(r.uploader.Status(), func(q QueueStatus) bool {
		isUsed := r.queues[q.Name] || r.queues[outbox.QueueName(string(q.Cluster), "")]
		hasEarlierFiles := q.Depth.Files > 0 && !q.Depth.Oldest.After(before)
		return isUsed && q.Condition.OK() && hasEarlierFiles
	})
}

// poll calls done until it returns true. A file often leaves its queue within milliseconds, so no delay
// exceeds the time that has already passed. Such a short wait is not reported.
func poll(ctx context.Context, done func() bool, progress ResendProgress, reason string) error {
	var backoff retry.Backoff
	for began := time.Now(); !done(); {
		delay := backoff.Next(retry.Poll)
		waited := time.Since(began) + time.Millisecond
		if waited > delay {
			progress.Waiting(reason)
		}
		if !await.Sleep(ctx, min(delay, waited)) {
			return ctx.Err()
		}
	}
	return nil
}
