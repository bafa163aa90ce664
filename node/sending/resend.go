package sending

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// maxResendExamples is the number of selected, skipped and failed files that a resend names.
const maxResendExamples = 5

// progressInterval is the shortest time between two states of a resend.
const progressInterval = 200 * time.Millisecond

// checkResend validates a request, and limits req.Until to the present. selection is like req, but has no
// bound if the request has none in the past: a file that waits for another collector may enter the archive
// during the listing.
func checkResend(req *httpapi.Resend) (selection httpapi.Resend, err error) {
	now := time.Now().UTC()
	if req.Since.After(now) {
		return selection, httpapi.Problemf(httpapi.ErrInvalid, "since (%s) is in the future; the node's time is %s", req.Since.UTC().Format(time.RFC3339), now.Format(time.RFC3339))
	}
	selection = *req
	if req.Until.IsZero() || req.Until.After(now) {
		req.Until = now
		selection.Until = time.Time{}
	}
	if err := req.Check(); err != nil {
		return selection, httpapi.Problemf(httpapi.ErrInvalid, "%v", err)
	}
	return selection, nil
}

func (o *Outboxes) serveResend(w http.ResponseWriter, r *admin.Request) error {
	var req httpapi.Resend
	if err := r.Decode(&req); err != nil {
		return err
	}
	selection, err := checkResend(&req)
	if err != nil {
		return err
	}
	var written time.Time
	report := func(state httpapi.Resent) {
		if req.Progress && (state.Done || time.Since(written) >= progressInterval) {
			w.Header().Set("Content-Type", "application/x-ndjson")
			// If the client disconnects, the request's context ends.
			_ = json.NewEncoder(w).Encode(state)
			_ = http.NewResponseController(w).Flush()
			written = time.Now()
		}
	}
	done, err := o.resend(r.Context(), selection, report)
	if err != nil {
		return err
	}
	if !req.DryRun {
		o.Router.recordResend(req, done)
		r.ChangeLog().Info("archived files resent by request", "outbox", req.Spool, "since", req.Since, "until", req.Until, "match", req.Match,
			"unfinished", req.Unfinished, "to", req.To, "files", done.Queued, "left", done.Files-done.Queued)
	}
	done.Done = true
	done.Until = req.Until
	if !req.Progress {
		return admin.WriteJSON(w, done)
	}
	report(done)
	return nil
}

// resend sends archived files again. A zero req.Until means no bound. The files counted in Queued are
// durable in their queues. Once resend has called progress, it reports a failure in the field Error.
func (o *Outboxes) resend(ctx context.Context, req httpapi.Resend, progress func(httpapi.Resent)) (httpapi.Resent, error) {
	tally := &resendTally{report: progress}
	roles, err := o.withArchive(req.Spool)
	if err != nil {
		return tally.Resent, err
	}
	patterns, err := req.Patterns()
	matches := func(name string) bool { return patterns.Selects(name, "") }
	if err != nil {
		return tally.Resent, fmt.Errorf("%w: %w", httpapi.ErrInvalid, err)
	}
	table, _ := o.node.Network.Table()
	var clusters []fsm.ClusterName
	for _, r := range roles {
		if named := r.uploader.NamedClusters(); len(named) > 0 {
			clusters = append(clusters, named...)
		} else {
			clusters = table.Names()
		}
	}
	defer o.Router.treatAsPools(clusters)()
	resends := make([]*delivery.Resend, len(roles))
	files := make([][]outbox.Archived, len(roles))
	for i, r := range roles {
		resends[i], err = r.uploader.NewResend(req.To, req.IgnoreRules)
		if err != nil {
			return tally.Resent, fmt.Errorf("%w: %w", httpapi.ErrInvalid, err)
		}
		if r.copying != nil {
			continue
		}
		files[i], err = r.outbox.Archived(ctx, req.Since, req.Until, matches)
		if err != nil {
			return tally.Resent, fmt.Errorf("%w: cannot read the archive of outbox %s: %w", httpapi.ErrUnavailable, r.name, err)
		}
		if req.Unfinished {
			files[i], err = o.unfinishedAmong(ctx, r, files[i])
			if err != nil {
				return tally.Resent, fmt.Errorf("%w: cannot read the history of outbox %s: %w", httpapi.ErrUnavailable, r.name, err)
			}
		}
		files[i] = slices.DeleteFunc(files[i], func(f outbox.Archived) bool {
			return resends[i].IsPending(f) || !tally.selects(f, resends[i].Skips(f))
		})
		if r.outbox.Ordered() && len(files[i]) > 0 {
			tally.Ordered = true
		}
	}
	for i, r := range roles {
		if r.copying == nil {
			continue
		}
		if err := r.resendCopied(ctx, req, matches, resends[i], tally); err != nil {
			return tally.Resent, fmt.Errorf("%w: cannot resend from %s: %w", httpapi.ErrUnavailable, r.cfg.Copy, err)
		}
	}
	if req.DryRun {
		return tally.Resent, nil
	}
	progress(tally.Resent)
	for i, r := range roles {
		if err := resends[i].Run(ctx, files[i], tally); err != nil {
			if errors.Is(err, context.Canceled) {
				err = errors.New("the request was canceled, or the outbox was closed by a reload or a stop")
			}
			tally.Error = fmt.Sprintf("outbox %s: %v", r.name, err)
			break
		}
	}
	tally.Resent.Waiting = ""
	return tally.Resent, nil
}

// unfinishedAmong returns the last archived version of each name whose last job was cancelled or removed. A cancel deletes
// a queued file, so that is a job of an earlier resend, or a job that an operator has discarded at its inbox.
func (o *Outboxes) unfinishedAmong(ctx context.Context, r *role, files []outbox.Archived) (unfinished []outbox.Archived, _ error) {
	if len(files) == 0 {
		return nil, nil
	}
	sizes, err := o.node.History.Unfinished(ctx, r.name)
	for _, f := range slices.Backward(files) {
		if size, isUnfinished := sizes[f.Name]; isUnfinished && size == f.Size {
			unfinished = append(unfinished, f)
		}
		delete(sizes, f.Name)
	}
	slices.Reverse(unfinished)
	return unfinished, err
}

// withArchive returns the named outbox, or all outboxes that have an archive or a copied directory.
func (o *Outboxes) withArchive(name string) (roles []*role, err error) {
	add := message.Run("add").With("--send", message.Choice("CLUSTER")).With("--archive", message.Choice("DIRECTORY"))
	remedy := message.Format("only archived files can be resent; to archive future files, run %s on the sender, or for a site %s on a member",
		add.Mention(), message.Run("sites set", message.Choice("SITE")).With("--send", message.Word("CLUSTER,keep=7d")).Mention())
	for _, r := range o.dirs.roles() {
		switch {
		case r.former || (name != "" && r.name != name):
		case r.copying != nil:
			roles = append(roles, r)
		case r.cfg.Archive == "" && name != "":
			return nil, message.Errorf("%w: outbox %s has no archive; %s", httpapi.ErrInvalid, name, remedy)
		case r.cfg.Archive == "":
		case slices.ContainsFunc(roles, func(other *role) bool { return other.cfg.Archive == r.cfg.Archive }):
			return nil, fmt.Errorf("%w: several outboxes share the archive %s; specify the outbox whose rules apply", httpapi.ErrInvalid, r.cfg.Archive)
		default:
			roles = append(roles, r)
		}
	}
	open := o.dirs.views(stateOpen, stateAway)
	for _, c := range o.Configuration() {
		keepsFiles := c.Archive != "" || c.Copy != ""
		isSelected := name == "" || name == c.Name
		isOpen := slices.ContainsFunc(open, func(v view) bool { return v.configuredPath == c.Spool })
		if keepsFiles && isSelected && !isOpen {
			return nil, message.Errorf("%w: outbox %s is not open; %s shows why", httpapi.ErrUnavailable, c.Name, message.Run("spools"))
		}
	}
	switch {
	case len(roles) > 0:
		return roles, nil
	case name != "":
		return nil, unknownOutbox(name)
	}
	return nil, message.Errorf("%w: no outbox of %s has an archive, and the command must run against the sending node; %s", httpapi.ErrInvalid, message.ThisNode(), remedy)
}

// resendTally counts the files of a resend. It implements delivery.ResendProgress.
type resendTally struct {
	httpapi.Resent
	report func(httpapi.Resent)
}

// selects counts a matching file and reports whether it is resent. skipped is why it is not.
func (t *resendTally) selects(f outbox.Archived, skipped string) bool {
	if skipped != "" {
		t.Skipped++
		if t.Skipped <= maxResendExamples {
			t.Problems = append(t.Problems, "skipped "+f.Name+": "+skipped)
		}
		return false
	}
	t.Files++
	t.Bytes += f.Size
	if f.Shortened {
		t.Shortened++
	}
	if f.Unarchived() {
		t.Unarchived++
	}
	if f.Approximate {
		t.Approximate++
	}
	if len(t.Sample) < maxResendExamples && !slices.Contains(t.Sample, f.Name) {
		t.Sample = append(t.Sample, f.Name)
	}
	return true
}

// Done implements delivery.ResendProgress.
func (t *resendTally) Done(f outbox.Archived, err error) {
	if err == nil {
		t.Queued++
	} else {
		t.Failed++
		if t.Failed <= maxResendExamples {
			t.Problems = append(t.Problems, fmt.Sprintf("cannot resend %s: %v", f.Path, err))
		}
	}
	t.Waiting("")
}

// Waiting implements delivery.ResendProgress.
func (t *resendTally) Waiting(reason string) {
	t.Resent.Waiting = reason
	t.report(t.Resent)
}
