package sending

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

const (
	// replacementAge is how long a response is used. It limits the queries that a backlog of outdated jobs causes.
	replacementAge = 10 * time.Second
	// replacementTimeout also ends the queries of a pool that gets its own results.
	replacementTimeout = 10 * time.Second
)

// replacements asks inboxes for their [transfer.Replacement]. Only an outdated job causes a query. Safe for concurrent use.
type replacements struct {
	ask      func(context.Context, link.Endpoint) (transfer.Replacement, error)
	isCopied bool // the outbox belongs to a copied directory
	queries  singleflight.Group

	mu     sync.Mutex
	recent map[link.Endpoint]statedReplacement
}

type statedReplacement struct {
	value transfer.Replacement
	err   error
	at    time.Time
}

// skipsOutdated implements delivery.Config.SkipsOutdated.
func (rs *replacements) skipsOutdated(ctx context.Context, to link.Endpoint) (bool, error) {
	stated := rs.of(ctx, to)
	skipsCopied := rs.isCopied && stated.value == transfer.ReplacesCopiedJobs
	return skipsCopied || stated.value == transfer.ReplacesJobs, stated.err
}

func (rs *replacements) of(ctx context.Context, to link.Endpoint) statedReplacement {
	_, _, _ = rs.queries.Do(fmt.Sprint(to), func() (any, error) {
		if _, isRecent := rs.lookUp(to); !isRecent {
			rs.query(ctx, to)
		}
		return nil, nil
	})
	stated, _ := rs.lookUp(to)
	return stated
}

func (rs *replacements) query(ctx context.Context, to link.Endpoint) {
	ctx, cancel := context.WithTimeout(ctx, replacementTimeout)
	defer cancel()
	value, err := rs.ask(ctx, to)
	rs.mu.Lock()
	defer rs.mu.Unlock()
	maps.DeleteFunc(rs.recent, func(_ link.Endpoint, s statedReplacement) bool { return time.Since(s.at) >= replacementAge })
	rs.recent[to] = statedReplacement{value: value, err: err, at: time.Now()}
}

func (rs *replacements) lookUp(to link.Endpoint) (_ statedReplacement, isRecent bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	stated, isKnown := rs.recent[to]
	return stated, isKnown && time.Since(stated.at) < replacementAge
}

// ReplacementBehind returns the [transfer.Replacement] of a worker whose results go to an outbox. It depends on all
// inboxes of that outbox. dir has no symbolic links, and "" stands for the node's only outbox.
func (o *Outboxes) ReplacementBehind(ctx context.Context, dir string) transfer.Replacement {
	roles := o.dirs.roles()
	i := slices.IndexFunc(roles, func(r *role) bool {
		realPath, _ := safepath.RealPath(r.cfg.Spool) // a missing directory gets no results
		return dir == "" || realPath == dir
	})
	if i < 0 {
		return transfer.ReplacesNothing
	}
	routes := o.Router.currentRoutesOf(roles[i].cfg)
	behind := transfer.ReplacesNothing
	for _, name := range routes.Selectable() {
		inboxes := routes.Table.Clusters[name].Collectors
		if len(inboxes) == 0 {
			return transfer.ReplacesNothing
		}
		for _, c := range inboxes {
			switch stated := roles[i].replacements.of(ctx, link.EndpointOf(o.node.Network.ID(), c)).value; stated {
			case transfer.ReplacesNothing:
				return stated
			case transfer.ReplacesCopiedJobs:
				behind = stated
			default:
				behind = cmp.Or(behind, transfer.ReplacesJobs)
			}
		}
	}
	return behind
}
