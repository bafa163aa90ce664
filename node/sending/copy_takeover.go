package sending

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// uncomparedTime is how long a takeover may fail before that is reported. The inbox may be starting too.
const uncomparedTime = 5 * time.Second

const duplicatesRemedy = "if the inbox had some of the files, remove the duplicates"

var errNotInTable = errors.New("the inbox is not in the table")

// takeover asks inboxes for the files of a copied directory that they had before. Safe for concurrent use.
type takeover struct {
	node   *Config
	query  func(ctx context.Context, to link.Endpoint, cluster string, q spool.Takeover) (spool.Matches, error)
	name   string // of the outbox
	outbox spool.SpoolID
	log    *slog.Logger
}

// ask implements copydir.Config.TakeOver.
func (t takeover) ask(ctx context.Context, target string, files []spool.Candidate) (spool.Matches, error) {
	cluster, collector, _ := outbox.CutQueueName(target)
	table, _ := t.node.Network.Table()
	cl := table.Clusters[fsm.ClusterName(cluster)]
	if (delivery.Routes{Table: table}).AwaitsWorker(cl.Name) { // the workers to come start without files
		return spool.Matches{IsFresh: true, Files: slices.Repeat([]spool.Match{spool.MatchNone}, len(files))}, nil
	}
	cl.Collectors = slices.DeleteFunc(slices.Clone(cl.Collectors), func(c fsm.Collector) bool {
		mayTakeUnassigned := collector == "" && c.State != fsm.StateDraining
		return !mayTakeUnassigned && string(c.ID) != collector
	})
	return t.askAll(ctx, cl, files)
}

// verify implements copydir.Config.Verify.
func (t takeover) verify(ctx context.Context, target string, files []spool.Candidate) (spool.Matches, error) {
	return t.askToVerify(ctx, target, spool.Takeover{Outbox: spool.NewSpoolID(), Files: files, IsTallied: true})
}

// askToVerify sends a verification to the inbox of a target, and repeats it until no file is pending.
func (t takeover) askToVerify(ctx context.Context, target string, q spool.Takeover) (spool.Matches, error) {
	cluster, id, _ := outbox.CutQueueName(target)
	if id == "" {
		return spool.Matches{}, fmt.Errorf("%w: the inboxes of cluster %s share the files, so none has all of them", spool.ErrUnverifiable, cluster)
	}
	table, _ := t.node.Network.Table()
	collectors := table.Clusters[fsm.ClusterName(cluster)].Collectors
	at := slices.IndexFunc(collectors, func(c fsm.Collector) bool { return string(c.ID) == id })
	if at < 0 {
		return spool.Matches{}, errNotInTable
	}
	q.IsVerification = true
	return t.askUntilDecided(ctx, link.EndpointOf(t.node.Network.ID(), collectors[at]), cluster, q)
}

// askUntilDecided repeats a verification for the files that are pending.
func (t takeover) askUntilDecided(ctx context.Context, to link.Endpoint, cluster string, q spool.Takeover) (spool.Matches, error) {
	files := q.Files
	all := spool.Matches{Files: slices.Repeat([]spool.Match{spool.MatchPending}, len(files))}
	for {
		var open []int
		q.Files = nil
		for i, match := range all.Files {
			if match == spool.MatchPending {
				open = append(open, i)
				q.Files = append(q.Files, files[i])
			}
		}
		response, err := t.query(ctx, to, cluster, q)
		if err != nil {
			return spool.Matches{}, err
		}
		all.Replaces = response.Replaces
		all.BySender = response.BySender
		all.IsFresh = response.IsFresh
		for n, match := range response.Files {
			all.Files[open[n]] = match
		}
		if !slices.Contains(response.Files, spool.MatchPending) {
			return all, nil
		}
	}
}

// askAll asks inboxes that need each file only once. An unreachable inbox does not stop the others.
func (t takeover) askAll(ctx context.Context, cl fsm.Cluster, files []spool.Candidate) (spool.Matches, error) {
	all := spool.Matches{IsFresh: true, Files: slices.Repeat([]spool.Match{spool.MatchNone}, len(files))}
	failure := errNotInTable
	unreachable := map[fsm.CollectorID]error{}
	for _, c := range cl.Collectors {
		var open []int
		for i, f := range files {
			if all.Files[i] == spool.MatchNone && mayHold(cl, c.ID, f.Name) {
				open = append(open, i)
			}
		}
		isFresh, err := t.askInbox(ctx, c, files, open, all.Files)
		all.IsFresh = all.IsFresh && isFresh
		if err == nil {
			continue
		}
		failure = fmt.Errorf("inbox %s: %w", c.ID, err)
		if ctx.Err() != nil || link.ErrorOf(err).IsFromCollector() {
			return spool.Matches{}, failure
		}
		unreachable[c.ID] = err
	}
	if len(unreachable) == len(cl.Collectors) {
		return spool.Matches{}, failure
	}
	if slices.Contains(all.Files, spool.MatchNone) {
		for id, err := range unreachable {
			t.log.Warn("cannot ask an inbox for its existing files, so its cluster may get them again",
				"queue", outbox.QueueName(string(cl.Name), string(id)), "err", err, "remedy", duplicatesRemedy)
		}
	}
	return all, nil
}

// mayHold reports whether a file belongs into an inbox. In mode key, it belongs only to the owner of its routing key.
func mayHold(cl fsm.Cluster, id fsm.CollectorID, name string) bool {
	if cl.Mode != fsm.ModeKey {
		return true
	}
	order := routing.Prefer(routing.KeyOf(cl, name))
	return !slices.ContainsFunc(cl.Collectors, func(other fsm.Collector) bool { return order(other.ID, id) < 0 })
}

// askInbox asks about the files with the indexes in open, until none is pending, and stores their matches.
func (t takeover) askInbox(
	ctx context.Context, c fsm.Collector, files []spool.Candidate, open []int, matches []spool.Match,
) (isFresh bool, _ error) {
	queue := outbox.QueueName(string(c.Cluster), string(c.ID))
	for {
		q := spool.Takeover{Outbox: t.outbox, IsTallied: true}
		for _, i := range open {
			q.Files = append(q.Files, files[i])
		}
		response, err := t.query(ctx, link.EndpointOf(t.node.Network.ID(), c), string(c.Cluster), q)
		if errors.Is(err, transfer.ErrNoTakeover) {
			t.log.Warn("cannot ask an inbox for its existing files, so it gets all files", "queue", queue, "err", err, "remedy", duplicatesRemedy)
			return true, nil
		}
		t.record(queue, c.Node, q.Files, response.Files)
		var pending []int
		for n, match := range response.Files {
			if match == spool.MatchPending {
				pending = append(pending, open[n])
			} else {
				matches[open[n]] = match
			}
		}
		if len(pending) == 0 {
			return response.IsFresh, err
		}
		open = pending
	}
}

// record adds the files that an inbox has confirmed to the history.
func (t takeover) record(queue, node string, files []spool.Candidate, matches []spool.Match) {
	var events []history.Event
	for i, match := range matches {
		if match != spool.MatchSame {
			continue
		}
		f := files[i]
		events = append(events, history.Event{
			At:        time.Now(),
			Kind:      history.Delivered,
			Name:      f.Name,
			ID:        f.ID(t.outbox).String(),
			Size:      f.Size,
			SHA:       f.SHA256,
			Spool:     t.name,
			Queue:     queue,
			Peer:      node,
			TakenOver: true,
		})
	}
	if len(events) > 0 && t.node.History.Keeps() {
		t.node.History.Record(events)
	}
}

// takeoverIssues reports the first inbox that cannot be asked. Its queue may be empty, and then shows no problem.
func takeoverIssues(s Status) []health.Issue {
	failed := maps.Clone(s.copied.Uncompared)
	maps.DeleteFunc(failed, func(_ string, f copydir.Failure) bool { return time.Since(f.Since) < uncomparedTime })
	if len(failed) == 0 {
		return nil
	}
	target := slices.Min(slices.Collect(maps.Keys(failed)))
	c := spool.Waiting(spool.CodeCopy,
		message.Format("existing files wait in the copied directory until %s reports which of them it has (%v)", message.Queue(target), failed[target].Err),
		message.Of("check that the inbox is reachable, and that it has the option `subdirectories` if the files need it; "+
			"if permission is denied, give all files in the inbox to the user of its node (on Linux with `chown -R USER INBOX`); copying then continues"))
	if link.ErrorOf(failed[target].Err).Code == link.CodePaused {
		c.SetRemedy("copying continues when the pause ends; %s on the node of the inbox shows how to end it", message.Run("status").Mention())
	}
	return []health.Issue{s.subject().Issue("takeover", c).Affecting(s.copied.Backlog.Files, s.copied.Backlog.Oldest)}
}
