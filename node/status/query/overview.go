package query

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/history/trace"
	"github.com/bucket-relay/bucket-relay/node/internal/display"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Network knows the other nodes and the table.
type Network interface {
	// Others returns the other nodes. oneIsEnough is true on a client node, which knows only its
	// servers: any one of them can query all nodes on its behalf.
	Others() (others []network.Other, oneIsEnough bool)
	Clusters() httpapi.Clusters
	Sites() []httpapi.Site
	RetiredInboxes() []network.RetiredInbox
}

// Reporter reports on this node.
type Reporter interface {
	Report() httpapi.Report
	Status() httpapi.Status
	Problems() httpapi.ProblemList
	Spools() httpapi.Spools
	Queues() httpapi.QueueList
}

// Tracer traces files on this node.
type Tracer interface {
	Trace(ctx context.Context, name string, before time.Time) httpapi.Trace
}

// Config configures an Overview.
type Config struct {
	Name, NodeID string // of this node
	IsClient     bool   // this node is a client node
	Network      Network
	Reporter     Reporter
	Tracer       Tracer
	// SourceOf resolves an absolute path in an outbox, a copied directory or an inbox of this node. It may be nil.
	SourceOf func(path string) (trace.Source, bool)
	Activity func() httpapi.Activity // returns this node's traffic in the last hour
	Viewer   display.Viewer
	// FailedCommand describes the command of an inbox. The Reporter omits it, because any client may see its reports.
	FailedCommand func(inbox string) httpapi.FailedCommand
	// InvitedPools returns the invitations for workers. It may be nil.
	InvitedPools func() []httpapi.InvitedPool
	// MarkLate sets the field Late of the sites whose expected file is overdue. It may be nil.
	MarkLate func([]httpapi.Site)
	// SiteClient returns a client that reaches the site with a node id through its tunnel.
	SiteClient func(nodeID string) (*httpapi.Client, error)
	// AuthorizeForward returns an error if a request that changes something may not be forwarded to
	// the named node. ctx is the context of that request.
	AuthorizeForward func(ctx context.Context, node string) error
}

// Overview queries all nodes of a network, and implements page.Network. Safe for concurrent use.
type Overview struct{ cfg Config }

// New returns an Overview.
func New(cfg Config) *Overview { return &Overview{cfg} }

// Clusters implements page.Network.
func (o *Overview) Clusters(context.Context) (httpapi.Clusters, error) {
	return o.cfg.Network.Clusters(), nil
}

// SpoolsOfAll returns the spools of all nodes, sorted by node name.
func (o *Overview) SpoolsOfAll(ctx context.Context) []httpapi.NodeSpools {
	own := httpapi.NodeSpools{Name: o.cfg.Name, NodeID: o.cfg.NodeID, Spools: o.cfg.Reporter.Spools().Spools}
	all := []httpapi.NodeSpools{own}
	responses, coversAll := queryOthers(ctx, o.cfg.Network, func(ctx context.Context, c *httpapi.Client) (httpapi.Spools, error) {
		if o.cfg.IsClient {
			return c.SpoolsOfAll(ctx)
		}
		return c.Spools(ctx)
	})
	for _, resp := range responses {
		if coversAll && len(resp.value.Nodes) > 0 {
			all = append(all, resp.value.Nodes...)
			continue
		}
		all = append(all, httpapi.NodeSpools{
			Name:   resp.Name,
			NodeID: resp.NodeID,
			Error:  resp.failure(),
			Spools: append([]httpapi.Spool{}, resp.value.Spools...),
		})
	}
	view := o.cfg.Viewer.View()
	for _, n := range all[1:] {
		if n.Site == nil {
			view.Of(n.Name).Spools(n.Spools)
			continue
		}
		view.Site(n.Site) // a server has listed it
		view.OfSite(*n.Site).Spools(n.Spools)
	}
	return sortByName(withSiteSpools(all, o.cfg.Network.Sites()), func(n httpapi.NodeSpools) (name, id string) { return n.Name, n.NodeID })
}

// viewOf returns the view of the conditions that the node with a name or id has reported.
func (o *Overview) viewOf(own display.View, node string, sites []httpapi.Site) display.View {
	if o.isCalled(node) {
		return own
	}
	if site, isSite := findSite(sites, node); isSite {
		return own.OfSite(site)
	}
	return own.Of(node)
}

// ViewOf returns the view of the node with a name or id, or of this node for "".
func (o *Overview) ViewOf(node string) admin.View {
	if node == "" {
		return o.cfg.Viewer.View()
	}
	return o.viewOf(o.cfg.Viewer.View(), node, o.Sites())
}

// At returns a client for the node with the given id or name, or nil for this node. It returns ErrNotFound
// for an unknown node, and ErrUnavailable for a node that cannot be queried. For a change, it returns
// ErrClientOnly or ErrNoToken if this node must not make the change on the caller's behalf.
func (o *Overview) At(ctx context.Context, node string, change bool) (*httpapi.Client, error) {
	if o.isCalled(node) {
		return nil, nil
	}
	if change {
		if err := o.cfg.AuthorizeForward(ctx, node); err != nil {
			return nil, err
		}
	}
	others, _ := o.cfg.Network.Others()
	i := slices.IndexFunc(others, func(other network.Other) bool { return strings.EqualFold(node, other.Name) || node == other.NodeID })
	if i >= 0 && others[i].Client != nil {
		return others[i].Client, nil
	}
	if site, found := findSite(o.cfg.Network.Sites(), node); found && (i < 0 || others[i].NodeID == site.NodeID) {
		return o.atSite(site)
	}
	if i >= 0 {
		return nil, fmt.Errorf("%w: node %s: %s", httpapi.ErrUnavailable, node, others[i].Why)
	}
	if !o.cfg.IsClient {
		return nil, message.Errorf("%w: this node knows no member or site %.120q; %s and %s list the names",
			httpapi.ErrNotFound, node, message.Run("members").Mention(), message.Run("sites").Mention())
	}
	return nil, message.Errorf("%w: this node knows no member or site %.120q; run the command on a member, where %s and %s list the names",
		httpapi.ErrNotFound, node, message.Run("members").Mention(), message.Run("sites").Mention())
}

// isCalled reports whether this node has a name or id. The case of a name is ignored.
func (o *Overview) isCalled(node string) bool {
	return strings.EqualFold(node, o.cfg.Name) || node == o.cfg.NodeID
}
