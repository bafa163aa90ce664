package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// reloadTime limits how long ReloadFile waits for the result.
const reloadTime = 20 * time.Second

// ReloadFile reads the configuration again from its source and applies the settings that can change
// at run time. An invalid configuration changes nothing. The log and the status report the result
// even if the caller stops waiting. It implements httpapi.Node.
func (n *Node) ReloadFile(ctx context.Context) (httpapi.Reloaded, error) {
	type outcome struct {
		done httpapi.Reloaded
		err  error
	}
	ended := make(chan outcome, 1)
	go func() { // a read from a hung disk cannot be interrupted
		done, err := n.reloadFile()
		ended <- outcome{done, err}
	}()
	ctx, cancel := context.WithTimeout(ctx, reloadTime)
	defer cancel()
	select {
	case o := <-ended:
		return o.done, o.err
	case <-ctx.Done():
		return httpapi.Reloaded{}, fmt.Errorf("%w: the node has not finished yet; its log and `bucket-relay status` will say what came of it", httpapi.ErrUnavailable)
	}
}

func (n *Node) reloadFile() (httpapi.Reloaded, error) {
	n.reading.Lock() // concurrent reloads apply in the order in which they read
	defer n.reading.Unlock()
	next, err := n.cfg.Again()
	if err == nil {
		return n.takeOver(next)
	}
	n.NotReloaded(err)
	problems, ok := errors.AsType[config.Problems](err)
	if !ok {
		n.log.Error("configuration not reloaded, the old one stays", "err", err)
		return httpapi.Reloaded{}, httpapi.Mistaken(err.Error())
	}
	var words []string
	for _, p := range problems {
		n.log.Error("configuration has a mistake", "at", p.Place(), "problem", p.Message, "remedy", p.Remedy)
		words = append(words, p.String())
	}
	n.log.Error("configuration not reloaded, the old one stays", "mistakes", len(problems))
	return httpapi.Reloaded{}, httpapi.Mistaken(words...)
}

// Reload applies the settings of next that can change at run time. It returns the changes that need
// a restart.
func (n *Node) Reload(next config.Config) (restart []string) {
	done, _ := n.takeOver(next) // fails only if the node is stopping
	return done.Restart
}

func (n *Node) takeOver(next config.Config) (httpapi.Reloaded, error) {
	n.reloading.Lock()
	defer n.reloading.Unlock()
	if n.life.Err() != nil {
		return httpapi.Reloaded{}, fmt.Errorf("%w: the node stops", httpapi.ErrUnavailable)
	}
	was := n.inForce
	n.inForce = config.InForce(was, next)
	if n.cfg.Kind() == config.KindStatic && next.Kind() == config.KindStatic {
		n.network.Replace(next.Table)
	}
	if l, ok := n.log.Handler().(interface{ Set(level slog.Level) }); ok {
		l.Set(next.Log.Level)
	}
	n.access.Reload(accessSettings(next))
	roles := n.reloadRoles(was, next)
	done := httpapi.Reloaded{Changed: append(config.Differences(was, n.inForce), roles.left...), Failed: slices.Concat(roles.failed, roles.tried)}
	next.Uploaders, next.Collectors = n.inForce.Uploaders, n.inForce.Collectors // failed outboxes and inboxes need no restart
	done.Restart = config.Differences(n.inForce, next)
	n.noteLoad(nil)
	n.noteFixed(done.Restart, roles.failed)
	n.log.Info("configuration reloaded", "changes", strings.Join(done.Changed, "; "), "index", n.Table().Index)
	if len(done.Restart) > 0 {
		n.log.Warn("some changes need a restart", "changes", strings.Join(done.Restart, "; "))
	}
	return done, nil
}

// reloadedRoles describes what a reload did to outboxes and inboxes.
type reloadedRoles struct {
	left   []string // files or collectors that the reload left behind
	failed []string // failures that need another reload
	tried  []string // failures that the node retries automatically
}

// reloadRoles applies the new outboxes and inboxes. It closes all removed ones before it opens any,
// because an outbox may have become an inbox or the reverse.
func (n *Node) reloadRoles(was, next config.Config) (done reloadedRoles) {
	n.noteConfig(&next)
	stay, orphans, unclosed := n.inboxes.dropOthers(n.life, was.Collectors, next.Collectors)
	var unopened []string
	done = n.outboxes.reload(next.Uploaders, func() {
		n.inForce.Collectors, unopened = n.inboxes.addOthers(n.life, stay, next.Collectors)
	})
	n.inForce.Uploaders = n.outboxes.configuration()
	done.failed = slices.Concat(unclosed, unopened, done.failed)
	done.tried = slices.Concat(n.inboxes.unopened(n.inForce.Collectors), done.tried, n.outboxes.unopened())
	n.inboxes.noteLedgers()
	n.saveMounts()
	if n.cfg.Kind() != config.KindStatic {
		for _, id := range orphans {
			done.left = append(done.left, fmt.Sprintf("collector %s stays in the network, and others keep files for it, until `bucket-relay collectors rm %[1]s`", id))
		}
	}
	return done
}

func (in *inboxes) failed(c config.Collector, what string, err error) string {
	in.log.Error("an inbox is not as the configuration has it", "path", c.Spool, "wanted", what, "err", err)
	return fmt.Sprintf("inbox %s can't be %s: %v", c.Spool, what, err)
}

// dropOthers closes the inboxes that were removed or changed. It returns the remaining inboxes, the
// collectors that no longer have an inbox, and descriptions of the failures.
func (in *inboxes) dropOthers(ctx context.Context, was, next []config.Collector) (stay []config.Collector, orphans []fsm.CollectorID, failed []string) {
	for _, c := range was {
		if slices.Contains(next, c) {
			stay = append(stay, c)
			continue
		}
		id, err := in.drop(ctx, c)
		if err != nil {
			stay = append(stay, c)
			failed = append(failed, in.failed(c, "closed", err))
		} else if id != "" && !slices.ContainsFunc(next, func(one config.Collector) bool { return one.Spool == c.Spool || one.ID == id }) {
			orphans = append(orphans, id)
		}
	}
	return stay, orphans, failed
}

// addOthers opens the new and changed inboxes. It returns them appended to is, and descriptions of
// the failures.
func (in *inboxes) addOthers(ctx context.Context, is, next []config.Collector) (_ []config.Collector, failed []string) {
	for _, c := range next {
		if slices.ContainsFunc(is, func(one config.Collector) bool { return one.Spool == c.Spool }) {
			continue
		}
		if err := in.network.AddLater(ctx, c); err != nil {
			failed = append(failed, in.failed(c, "opened", err))
			continue
		}
		is = append(is, c)
	}
	return is, failed
}

// unopened retries the inboxes that are not open and describes the remaining failures. A new
// collector opens its inbox when the network has assigned its port, so unopened waits for that.
func (in *inboxes) unopened(want []config.Collector) (lines []string) {
	deadline := time.Now().Add(changeTime)
	for _, c := range want {
		r := in.awaitRole(c.Spool, deadline)
		if r == nil {
			lines = append(lines, fmt.Sprintf("inbox %s is not open yet: %s", c.Spool, in.whyNoPort(c.Spool)))
			continue
		}
		if r.state() != "" {
			in.followOne(r, checkWait)
		}
		if r.state() == "" {
			continue
		}
		if ts := r.blockers(); len(ts) > 0 {
			lines = append(lines, fmt.Sprintf("inbox %s can't be opened: %s; %s", c.Spool, ts[0].reason, ts[0].remedy))
		}
	}
	return lines
}

// awaitRole returns the collector of the inbox at path, or nil if it is not listening by the deadline.
func (in *inboxes) awaitRole(path string, deadline time.Time) *collectorRole {
	for {
		in.mu.Lock()
		roles, added := in.roles, in.added
		in.mu.Unlock()
		if i := slices.IndexFunc(roles, func(r *collectorRole) bool { return r.cfg.Spool == path }); i >= 0 {
			return roles[i]
		}
		if !closedBy(added, deadline) {
			return nil
		}
	}
}

// whyNoPort returns why the collector of the inbox at path is not listening.
func (in *inboxes) whyNoPort(path string) string {
	for _, r := range in.network.Registrations() {
		if r.Spool == path && r.Why != "" {
			return r.Why
		}
	}
	return errOpening.Error()
}

// drop closes an inbox and returns the id of its collector, or "" if it was not open. Requests in
// flight get changeTime to finish.
func (in *inboxes) drop(ctx context.Context, c config.Collector) (id fsm.CollectorID, err error) {
	ctx, cancel := context.WithTimeout(ctx, changeTime)
	defer cancel()
	if err := in.network.DropCollector(ctx, c.Spool); err != nil {
		return "", err
	}
	for _, r := range in.all() {
		if r.cfg.Spool != c.Spool {
			continue
		}
		if err := in.remove(ctx, r); err != nil { // the inbox is closed anyway, and senders retry aborted requests
			in.log.Warn("inbox is not closed well", "path", c.Spool, "err", err)
		}
		id = r.cfg.ID
		in.log.Info("inbox is closed; what others have for its collector waits there", "path", c.Spool, "collector", r.cfg.ID)
	}
	return id, nil
}
