package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/node/sending"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// reloadTimeout limits how long ReloadFile waits for the result.
const reloadTimeout = 20 * time.Second

// ReloadFile reads the configuration again from its source and applies the settings that can change
// at run time. An invalid configuration changes nothing. The log and the status report the result
// even if the caller stops waiting. A member keeps a removed network key that is still in use, and its
// status reports that.
func (n *Node) ReloadFile(ctx context.Context) (httpapi.Reloaded, error) {
	return n.reloadWith(ctx, httpapi.ReloadRequest{})
}

func (n *Node) reloadWith(ctx context.Context, order httpapi.ReloadRequest) (httpapi.Reloaded, error) {
	type outcome struct {
		done httpapi.Reloaded
		err  error
	}
	ended := make(chan outcome, 1)
	go func() { // a read from a hung disk cannot be interrupted
		done, err := n.reloadFile(order)
		ended <- outcome{done, err}
	}()
	ctx, cancel := context.WithTimeout(ctx, reloadTimeout)
	defer cancel()
	select {
	case o := <-ended:
		return o.done, o.err
	case <-ctx.Done():
		return httpapi.Reloaded{}, message.Errorf("%w: the reload is still running; see the log or %s for its result", httpapi.ErrUnavailable, message.Run("status"))
	}
}

// serveReload reloads the configuration and responds with the result.
func (n *Node) serveReload(w http.ResponseWriter, r *admin.Request) error {
	var order httpapi.ReloadRequest
	_, _ = r.DecodeLenient(&order) // a request without a valid body is a plain reload
	done, err := n.reloadWith(r.Context(), order)
	if err != nil {
		return err
	}
	done.Changed = append([]string{}, done.Changed...)
	done.Restart = append([]string{}, done.Restart...)
	return admin.WriteJSON(w, done)
}

func (n *Node) reloadFile(order httpapi.ReloadRequest) (httpapi.Reloaded, error) {
	n.reading.Lock() // concurrent reloads apply in the order in which they read
	defer n.reading.Unlock()
	next, err := n.loadAgain()
	if err == nil {
		return n.applyGuarded(next, order)
	}
	n.NotReloaded(err)
	problems, ok := errors.AsType[config.Problems](err)
	if !ok {
		n.log.Error("configuration not reloaded; the previous one stays in effect", "err", err)
		return httpapi.Reloaded{}, httpapi.Mistaken(message.OfError(err))
	}
	var messages []message.Text
	for _, p := range problems {
		n.log.Error("error in the configuration", "at", p.Place(), "problem", p.Message, "remedy", p.Remedy)
		messages = append(messages, p.Text())
	}
	n.log.Error("configuration not reloaded; the previous one stays in effect", "mistakes", len(problems))
	return httpapi.Reloaded{}, httpapi.Mistaken(messages...)
}

// Reload applies those settings of the given configuration that can change at run time. It returns
// the changes that need a restart. Like [Node.ReloadFile], it keeps a network key that is still in use.
func (n *Node) Reload(next config.Config) (restart []string) {
	n.reading.Lock()
	defer n.reading.Unlock()
	done, _ := n.applyGuarded(next, httpapi.ReloadRequest{}) // fails only if the node is stopping
	return done.Restart
}

// NotReloaded records why a configuration could not be loaded. The node keeps its current
// configuration and reports the error in its status until a reload succeeds.
func (n *Node) NotReloaded(err error) { n.state.NotReloaded(err) }

func (n *Node) apply(next config.Config) (httpapi.Reloaded, error) {
	n.reloading.Lock()
	defer n.reloading.Unlock()
	if n.life.Err() != nil {
		return httpapi.Reloaded{}, fmt.Errorf("%w: the node is stopping", httpapi.ErrUnavailable)
	}
	was := n.inForce
	n.inForce = config.InForce(was, next)
	if n.cfg.Kind() == config.KindStatic && next.Kind() == config.KindStatic {
		n.network.Replace(next.Table)
	}
	if l, ok := n.logging.Handler.(interface{ Set(level slog.Level) }); ok {
		l.Set(next.Log.Level)
	}
	n.own.Record(n.inForce.OwnPaths())
	n.access.Reload(accessSettings(next))
	n.network.ReloadAddresses(n.inForce)
	n.notifier.Configure(next.Notify)
	if n.cfg.Kind() == config.KindMember {
		n.expected.Configure(next.Expect, next.Notify)
	}
	next = n.withRights(next)
	roles := n.reloadRoles(was, next)
	await.Signal(n.reloaded)
	// failed outboxes and inboxes need no restart
	next.Uploaders = n.inForce.Uploaders
	next.Collectors = n.inForce.Collectors
	done := n.describeReload(config.Differences(was, n.inForce), roles)
	done.Restart = message.Strings(config.Differences(n.inForce, next))
	n.state.Reloaded(done.Restart, roles.Failed)
	n.log.Info("configuration reloaded", "changes", strings.Join(done.Changed, "; "), "index", n.Table().Index)
	if len(done.Restart) > 0 {
		n.log.Warn("some changes need a restart", "changes", strings.Join(done.Restart, "; "))
	}
	return done, nil
}

// describeReload returns the changes, failures and warnings of a reload, as they read on this node.
func (n *Node) describeReload(changes []message.Text, roles sending.Reloaded) (done httpapi.Reloaded) {
	var failures, warnings []message.Text
	for _, f := range roles.Failed {
		failures = append(failures, f.Reason)
	}
	for _, w := range n.state.Config().Warnings {
		warnings = append(warnings, w.Text())
	}
	done.Changed = done.Structures.AddAll(slices.Concat(changes, roles.Left))
	done.Failed = done.Structures.AddAll(slices.Concat(failures, roles.Retried))
	done.Warnings = done.Structures.AddAll(warnings)
	done.Structures = done.Structures.Render(n.viewer().View(), done.Changed, done.Failed, done.Warnings)
	return done
}

// reloadRoles applies the new outboxes and inboxes. It closes all removed ones before it opens any,
// because an outbox may have become an inbox or the reverse. The result covers both roles.
func (n *Node) reloadRoles(was, next config.Config) sending.Reloaded {
	n.state.SetConfig(next)
	n.network.Collectors.Reconfigure(next)
	stay, orphans, unclosed := n.inboxes.CloseRemoved(n.life, was.Collectors, next.Collectors)
	var before []string
	var unopened []health.Failure
	for _, c := range was.Collectors {
		before = append(before, c.Spool)
	}
	moves, moveErr := n.followMoves(before, slices.Concat(stay, next.Collectors))
	done := n.outboxes.Reload(next.Uploaders, func() {
		if moveErr != nil {
			n.inForce.Collectors = stay
			unopened = []health.Failure{{Cause: "moves", Reason: message.Format("new and changed inboxes cannot be opened: %v", moveErr)}}
			return
		}
		n.inForce.Collectors, unopened = n.inboxes.OpenAdded(n.life, stay, next.Collectors)
	})
	for _, m := range moves {
		orphans = slices.DeleteFunc(orphans, func(id fsm.CollectorID) bool { return id == m.Collector })
		done.Left = append(done.Left, describeMove(m, next.Collectors))
	}
	n.inForce.Uploaders = n.outboxes.Configuration()
	done.Failed = slices.Concat(unclosed, unopened, done.Failed)
	done.Retried = append(n.inboxes.RetryUnopened(n.inForce.Collectors), done.Retried...)
	n.inboxes.SaveLedgers()
	n.saveMounts()
	if n.cfg.Kind() != config.KindStatic {
		for _, id := range orphans {
			done.Left = append(done.Left, message.Format("inbox %s stays in the table, and senders queue files for it until you run %s",
				message.CollectorID(id), message.RunOnMember("collectors rm", message.CollectorID(id))))
		}
	}
	return done
}

// followMoves lets inboxes at new paths keep their collectors. before lists the paths that were in use.
func (n *Node) followMoves(before []string, after []config.Collector) ([]network.Move, error) {
	return n.network.Collectors.FollowMoves(network.InboxChange{Before: before, After: after, OwnerAt: n.inboxes.OwnerAt})
}

// describeMove explains what happens to the unread files of an inbox that has moved.
func describeMove(m network.Move, collectors []config.Collector) message.Text {
	text := message.Format("inbox %s moved from %s to %s and keeps its queues; unread files were not moved", message.CollectorID(m.Collector), m.From, m.To)
	hasRetainingSenders := func(c config.Collector) bool { return c.Spool == m.To && c.Acknowledge == config.AcknowledgeProcessed }
	if slices.ContainsFunc(collectors, hasRetainingSenders) {
		return message.Format("%s; senders deliver the files that they retain again, so move only the files that do not arrive in the new directory, such as those from curl", text)
	}
	return text
}

// applyGuarded applies a configuration. Every reload passes through it. If the configuration lacks a network key that
// is in use, the order decides: the node removes the network key, keeps it and applies the rest, or changes nothing.
// The caller holds n.reading.
func (n *Node) applyGuarded(next config.Config, order httpapi.ReloadRequest) (httpapi.Reloaded, error) {
	lockout := n.lockedOutBy(next.Security.Keys)
	var kept spool.Condition
	switch {
	case lockout == nil:
	case order.AvoidLockout:
		n.state.SetKeptKeys(n.describeKept(next.Security, *lockout))
		return httpapi.Reloaded{Lockout: lockout, Cancelled: true}, nil
	case order.AllowLockout:
		n.log.Warn("the reload removes a network key that is in use", "by", listDependents(*lockout),
			"remedy", n.cfg.Place().Text(message.Format("to admit them again, put the network key back with %s", addKeyCommand())))
	default:
		kept = n.describeKept(next.Security, *lockout)
		next.Security.Keys = next.Security.Keys.Union(n.access.Guard().Ring())
	}
	done, err := n.apply(next)
	if err != nil {
		return done, err
	}
	n.state.SetKeptKeys(kept)
	done.Lockout = lockout
	if kept.Reason != "" {
		done.KeptKeys = n.viewer().View().Text(message.Format("%s; %s", kept.ReasonText(), kept.RemedyText()))
		done.Warnings = append(done.Warnings, done.KeptKeys)
	}
	return done, nil
}

// lockedOutBy returns the members, sites and tokens that this node would reject with other network keys, or nil if
// there are none. Only a member knows them.
func (n *Node) lockedOutBy(next *keyring.Ring) *httpapi.KeyDependents {
	fleet, err := n.fleetAdmin()
	if err != nil || next == nil || n.access.Guard() == nil {
		return nil
	}
	present := n.access.Guard().Ring()
	if len(present.Without(next)) == 0 {
		return nil
	}
	var all httpapi.KeyDependents
	if found := fleet.LockedOutBy(n.life, next); found != nil {
		all = *found
	}
	members, _ := n.network.Members() // fails only on a node that is no member
	for _, m := range members.Members {
		isPeer := m.NodeID != n.id.Get().NodeID && m.NeedsNetworkKey()
		isUnknown := len(m.Keys) == 0 && m.State == "failed" // absent since this node started
		losesLastKey := slices.ContainsFunc(m.Keys, present.Has) && !slices.ContainsFunc(m.Keys, next.Has)
		if isPeer && (isUnknown || losesLastKey) {
			all.Members = append(all.Members, m.Name)
		}
	}
	if all.IsEmpty() {
		return nil
	}
	return &all
}

// describeKept returns the condition of a node that keeps network keys which its key file lacks.
func (n *Node) describeKept(file config.Security, users httpapi.KeyDependents) spool.Condition {
	ids := strings.Join(n.access.Guard().Ring().Without(file.Keys), ", ")
	return spool.Stuck(spool.CodeConfiguration,
		fmt.Sprintf("%s lacks the network key %s, which the node keeps only until it restarts; at the last reload, removing it would have locked out %s",
			file.KeyFile, ids, listDependents(users)),
		message.Format("put the network key back with %s, from another member's key file or a backup; or follow %s without a restart; to lock them out, run %s",
			addKeyCommand(), message.Run("key status"), message.Run("reload").With("--yes")))
}

func addKeyCommand() message.Command { return message.Run("key add", message.Choice("FILE")) }

// listDependents names the first few dependents of a network key.
func listDependents(all httpapi.KeyDependents) string {
	const maxNamed = 3
	var names []string
	for _, name := range all.Members {
		names = append(names, "member "+name)
	}
	for _, s := range all.Sites {
		names = append(names, "site "+s.Name)
	}
	for _, t := range all.Tokens {
		names = append(names, "token "+t.ID)
	}
	switch {
	case len(names) == 0:
		return "any tokens that only the leader can list"
	case len(names) > maxNamed:
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNamed], ", "), len(names)-maxNamed)
	}
	return strings.Join(names, ", ")
}
