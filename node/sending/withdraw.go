package sending

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// claimWait is how long a cancellation waits for the files that were submitted just before it.
const claimWait = 5 * time.Second

// serveWithdraw cancels the jobs for a cluster. It has no timeout. The counted changes are durable when it responds.
func (o *Outboxes) serveWithdraw(w http.ResponseWriter, r *admin.Request) error {
	var req httpapi.Withdrawal
	if err := r.Decode(&req); err != nil {
		return err
	}
	if err := req.Check(); err != nil {
		return err
	}
	roles, err := o.rolesFor(req)
	if err != nil {
		return err
	}
	defer o.Router.treatAsPools([]fsm.ClusterName{fsm.ClusterName(req.Cluster)})()
	var done httpapi.Withdrawn
	if req.Before.IsZero() || req.Before.After(time.Now()) {
		done.Unclaimed = awaitClaims(r.Context(), roles)
		req.Before = time.Now().UTC().Add(time.Millisecond) // the time of a claim is an estimate
	}
	done.Time = req.Before
	for _, box := range roles {
		var notes []message.Text
		notes, err = box.withdraw(r.Context(), req, &done)
		for _, note := range notes {
			text, _ := r.Renderer().Sentence(note.String(), message.Detail{Reason: note})
			done.Notes = append(done.Notes, text)
		}
		if err != nil {
			break
		}
	}
	if !req.DryRun {
		r.ChangeLog().Info("queue changed by request", "change", "jobs cancelled",
			"cluster", req.Cluster, "name", req.Name, "files", done.Files(), "stopped", done.Stopped, "left", done.Left)
	}
	if err != nil {
		return queueProblem(err)
	}
	slices.Sort(done.Notes)
	done.Notes = slices.Compact(done.Notes)
	return admin.WriteJSON(w, done)
}

// rolesFor returns the outboxes that a cancellation concerns.
func (o *Outboxes) rolesFor(req httpapi.Withdrawal) ([]*role, error) {
	roles := slices.Clone(o.dirs.roles())
	if req.Spool != "" {
		box, err := o.outboxOf(req.Spool)
		if err != nil {
			return nil, err
		}
		roles = []*role{box}
	}
	roles = slices.DeleteFunc(roles, func(r *role) bool { return !r.uploader.KnowsCluster(fsm.ClusterName(req.Cluster)) })
	if len(roles) == 0 {
		return nil, message.Errorf("%w: the node has no outbox for a cluster named %.100q; %s lists the queues", httpapi.ErrInvalid, req.Cluster, message.Run("queue ls"))
	}
	return roles, nil
}

// awaitClaims scans the directories, and waits up to claimWait for their files. It returns how many are still unclaimed.
func awaitClaims(ctx context.Context, roles []*role) (unclaimed int) {
	ctx, cancel := context.WithTimeout(ctx, claimWait)
	defer cancel()
	var drains []*drain
	for _, r := range roles {
		d := r.beginSettledDrain()
		defer d.close()
		drains = append(drains, d)
	}
	pollWait(ctx, func() bool {
		isScanned := !slices.ContainsFunc(drains, func(d *drain) bool { return !d.state().isScanned })
		unclaimed = 0
		for _, r := range roles {
			unclaimed += r.countUnclaimed()
		}
		return isScanned && unclaimed == 0
	})
	return unclaimed
}

// countUnclaimed returns the number of files that are to go, and are still with a finder.
func (r *role) countUnclaimed() int {
	var a Account
	if r.copying != nil {
		a.addEntries(r.copying.Status().Stats)
	} else {
		a.addEntries(r.outbox.Stats().Stats)
	}
	return a.ToGo
}

// withdraw adds its counts to done. The backlog of a copied directory goes first, because it would refill the queues.
func (r *role) withdraw(ctx context.Context, req httpapi.Withdrawal, done *httpapi.Withdrawn) (notes []message.Text, _ error) {
	queued := delivery.Withdrawal{Cluster: fsm.ClusterName(req.Cluster), Matches: req.Matches, Before: req.Before, DryRun: req.DryRun}
	queued.Running = req.Running
	if r.copying != nil {
		if diskguard.IsStalled(r.copying.Monitor()) {
			return nil, diskguard.ErrStalled
		}
		files, err := r.copying.Cancel(ctx, copydir.Cancellation{
			Cluster: req.Cluster,
			Matches: req.Matches,
			Before:  req.Before,
			DryRun:  req.DryRun,
		})
		if err != nil {
			return nil, err
		}
		done.Unsent += files
		queued.Before = time.Time{} // a copy may be much younger than its version
	}
	result, err := r.uploader.Withdraw(ctx, queued)
	done.Unsent += result.Unsent
	done.Waiting += result.Waiting
	done.Deferred += result.Deferred
	done.Stopped += result.Stopped
	done.Running += result.Running
	done.Failed += result.Failed
	done.Left += result.Left
	return append(result.Notes, r.countUnroutable(req, done)...), err
}

// countUnroutable reports the files that stay unclaimed because the cluster has no inbox for them. Only an unassigned
// queue could take them, which an ordered outbox and the modes all and key do not use.
func (r *role) countUnroutable(req httpapi.Withdrawal, done *httpapi.Withdrawn) (notes []message.Text) {
	st, _ := r.stats()
	for why, files := range st.Waiting {
		if why.Cluster != req.Cluster {
			continue
		}
		if req.Name == "" { // the counts have no names
			done.Left += files.N
		}
		notes = append(notes, message.Format("outbox %s has not accepted files such as %s, because %s; to cancel them, remove them from their directory",
			r.name, files.Sample, why.Text))
	}
	return notes
}
