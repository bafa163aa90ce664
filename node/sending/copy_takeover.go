package sending

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/sending/httplink"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// uncomparedTime is how long a takeover may fail before that is reported. The inbox may be starting too.
const uncomparedTime = 5 * time.Second

// takeover asks inboxes for the files of a copied directory that they had before. Safe for concurrent use.
type takeover struct {
	node   *Config
	links  *httplink.Pool
	name   string // of the outbox
	outbox spool.SpoolID
	log    *slog.Logger
}

// ask implements copydir.Config.TakeOver. Inboxes that share the files of their cluster need a file only once, and the
// reachable inboxes answer for all of them.
func (t takeover) ask(ctx context.Context, target string, files []spool.Candidate) (spool.Matches, error) {
	cluster, collector, _ := outbox.CutQueueName(target)
	table, _ := t.node.Network.Table()
	all := spool.Matches{IsFresh: true, Files: slices.Repeat([]spool.Match{spool.MatchNone}, len(files))}
	failure := errors.New("the inbox is not in the table")
	var hasResponse bool
	for _, c := range table.Clusters[fsm.ClusterName(cluster)].Collectors {
		isTarget := string(c.ID) == collector || (collector == "" && c.State != fsm.StateDraining)
		if !isTarget {
			continue
		}
		var isFresh bool
		isFresh, failure = t.askInbox(ctx, c, files, all.Files)
		all.IsFresh = all.IsFresh && isFresh
		hasResponse = hasResponse || failure == nil
	}
	if !hasResponse {
		return spool.Matches{}, failure
	}
	return all, nil
}

// askInbox asks about the files that have no match yet, until none is pending, and stores their matches.
func (t takeover) askInbox(ctx context.Context, c fsm.Collector, files []spool.Candidate, matches []spool.Match) (isFresh bool, _ error) {
	queue := outbox.QueueName(string(c.Cluster), string(c.ID))
	var open []int
	for i, match := range matches {
		if match == spool.MatchNone {
			open = append(open, i)
		}
	}
	for {
		q := spool.Takeover{Outbox: t.outbox}
		for _, i := range open {
			q.Files = append(q.Files, files[i])
		}
		response, err := t.links.TakeOver(ctx, link.EndpointOf(t.node.Network.ID(), c), string(c.Cluster), q)
		if errors.Is(err, transfer.ErrNoTakeover) {
			t.log.Warn("cannot ask an inbox for its existing files, so it gets all files", "queue", queue, "err", err,
				"remedy", "if the inbox had some of the files, remove the duplicates")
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
			At: time.Now(), Kind: history.Delivered, Name: f.Name, ID: f.ID(t.outbox).String(), Size: f.Size, SHA: f.SHA256,
			Spool: t.name, Queue: queue, Peer: node, TakenOver: true,
		})
	}
	if len(events) > 0 && t.node.History.Keeps() {
		t.node.History.Record(events)
	}
}

// takeoverIssues reports the first inbox that cannot be asked. Its queue may be empty, and then shows no problem.
func takeoverIssues(s Status) []health.Issue {
	failed := maps.Clone(s.Copy.Uncompared)
	maps.DeleteFunc(failed, func(_ string, f copydir.Failure) bool { return time.Since(f.Since) < uncomparedTime })
	if len(failed) == 0 {
		return nil
	}
	target := slices.Min(slices.Collect(maps.Keys(failed)))
	c := spool.Waiting(spool.CodeCopy,
		message.Format("existing files wait in the copied directory until %s reports which of them it has (%v)", message.Queue(target), failed[target].Err),
		message.Of("check that the inbox is reachable, and that the user of its node has access to the files in it; copying then continues"))
	return []health.Issue{s.subject().Issue("takeover", c).Affecting(s.Copy.Backlog.Files, s.Copy.Backlog.Oldest)}
}
