package sending

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// copying runs the copier of an outbox.
type copying struct {
	*copydir.Copier
	inboxes *inboxWatch
	cancel  context.CancelFunc
	done    chan struct{} // closed when the copier has ended
}

// copierRoutes gives a held outbox no targets, so that its backlog waits for a complete table.
func copierRoutes(routes delivery.Routes) copydir.Routes {
	out := routes.ForCopier()
	if _, isHeld := routes.Rules.(heldRules); isHeld {
		out.Targets = nil
		out.Listed = nil
		return out
	}
	if _, isHeld := routes.Rules.(modeAllHeldRules); isHeld {
		out.Listed = nil // an inbox that the backup lacks keeps its backlog
	}
	out.Granted = grantedSites(routes)
	return out
}

// grantedSites returns [copydir.Routes.Granted]. It omits the scope collect:*, which gives a site no inbox.
func grantedSites(routes delivery.Routes) map[copydir.Grant][]string {
	table := routes.Table
	granted := map[copydir.Grant][]string{}
	for _, name := range routes.Selectable() {
		cl := table.Clusters[name]
		if !routing.IsAll(cl.Mode) {
			continue
		}
		queues := map[string][]string{} // by site, because a new device of a site has another token
		for _, c := range cl.Collectors {
			g, _ := table.Grant(c.Token)
			queues[g.Site] = append(queues[g.Site], outbox.QueueName(string(name), string(c.ID)))
		}
		scope := "collect:" + string(name)
		for _, g := range table.Grants {
			if slices.Contains(g.Scopes, scope) && !table.IsRevoked(g.Token) {
				granted[copydir.Grant{Cluster: string(name), Site: g.Site}] = queues[g.Site]
			}
		}
	}
	return granted
}

// stop abandons a copier whose directory hangs. Its lock keeps a successor waiting. c may be nil.
func (c *copying) stop() {
	if c != nil {
		c.cancel()
		c.inboxes.wait()
		diskguard.ClosedBy(c.done, time.Now().Add(diskguard.CheckWait))
	}
}

// createDefaultSpool durably creates the outbox of a copied directory in the data directory.
func createDefaultSpool(path string) error {
	dirs, err := connector.OpenOutbox(disk.Open, filepath.Dir(filepath.Dir(path)), datadir.CopiesDir, filepath.Base(path))
	if err != nil {
		return err
	}
	return dirs.Close()
}

// resendCopied adds the selected files of a copied directory to its backlog.
func (r *role) resendCopied(
	ctx context.Context, req httpapi.Resend, pattern spool.Pattern, resend *delivery.Resend, tally *resendTally,
) error {
	if diskguard.IsStalled(r.copying.Monitor()) {
		return diskguard.ErrStalled
	}
	before := tally.Files
	err := r.copying.Resend(ctx, copydir.Resend{
		To:     resend.Queue(),
		DryRun: req.DryRun,
		Selects: func(f outbox.Archived) bool {
			isTooNew := !req.Until.IsZero() && !f.At.Before(req.Until)
			if f.At.Before(req.Since) || isTooNew || !pattern.Matches(f.Name) {
				return false
			}
			return tally.selects(f, resend.Skips(f))
		},
	})
	selected := tally.Files - before
	tally.Copied += selected
	if err == nil && !req.DryRun {
		tally.Queued += selected
	}
	return err
}
