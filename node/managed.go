package node

import (
	"os"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/preflight"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// withRights returns a configuration whose managed outboxes and inboxes match the token in use, and creates
// their directories.
func (n *Node) withRights(cfg config.Config) config.Config {
	token, _ := n.access.OwnToken()
	return preflight.CreateManaged(cfg.WithRights(token))
}

// rightsLoop opens and closes a site's managed outboxes and inboxes when its token changes. It retries
// those that it could not open.
func (n *Node) rightsLoop() {
	var backoff retry.Backoff
	for {
		_, changed := n.access.OwnToken() // before applyRights, so that no change is missed
		var again <-chan time.Time
		if n.applyRights() {
			backoff.Reset()
		} else {
			again = time.After(backoff.Next(retry.Unavailable))
		}
		select {
		case <-n.life.Done():
			return
		case <-changed:
		case <-n.reloaded:
		case <-again:
		}
	}
}

// applyRights applies the token's rights to the last applied configuration, and reports whether nothing is
// left to retry. It does not read the file, which an operator may be editing.
func (n *Node) applyRights() (complete bool) {
	n.reloading.Lock()
	defer n.reloading.Unlock()
	if n.life.Err() != nil {
		return true
	}
	loaded := n.state.Config()
	was := n.inForce
	next := n.withRights(loaded)
	complete = !slices.ContainsFunc(next.Unmet, config.Unmet.Failed)
	changes := config.SpoolDifferences(was, next)
	isUnmanaged := next.Managed.BaseDir == "" && len(config.SpoolDifferences(loaded, next)) == 0
	if len(changes) == 0 || isUnmanaged {
		n.state.SetConfig(next)
		return complete
	}
	failed := n.reloadRoles(was, next).Failed
	n.state.SetFailures(failed)
	n.log.Info("outboxes and inboxes follow the site's rights", "changes", strings.Join(message.Strings(changes), "; "))
	return complete && len(failed) == 0
}

// config returns the last applied configuration.
func (n *Node) config() config.Config {
	if cfg := n.state.Config(); cfg.Name != "" {
		return cfg
	}
	return n.cfg // the node is starting
}

// reportManaged adds to a site's report how far the site follows its rights, and the host of a worker.
func reportManaged(r httpapi.SiteReport, cfg config.Config) httpapi.SiteReport {
	switch {
	case cfg.Security.TokenFile == "":
		return r
	case cfg.Managed.Off:
		r.Managed = httpapi.ManagedOff
	case cfg.Managed.BaseDir == "":
		r.Managed = httpapi.ManagedToken
	default:
		r.Managed = httpapi.ManagedAll
	}
	for _, u := range cfg.Unmet {
		r.Unopened = append(r.Unopened, u.Scope)
	}
	r.Overridden = cfg.Overridden
	r.OwnOptions = cfg.OwnOptions
	r.OwnEntries = cfg.OwnEntries()
	r.FixedOptions = cfg.FixedOptions()
	r.AppliesSendOptions = true
	if slices.ContainsFunc(cfg.Collectors, func(c config.Collector) bool { return c.IsOfWork }) {
		r.Host, _ = os.Hostname() // without it, members show the address
	}
	return r.Bounded()
}
