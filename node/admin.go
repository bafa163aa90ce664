package node

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/admin/legacy"
	"github.com/bucket-relay/bucket-relay/httpapi/admin/login"
	"github.com/bucket-relay/bucket-relay/httpapi/admin/metrics"
	"github.com/bucket-relay/bucket-relay/httpapi/admin/tables"
	"github.com/bucket-relay/bucket-relay/httpapi/listen"
	"github.com/bucket-relay/bucket-relay/httpapi/page"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
	"github.com/bucket-relay/bucket-relay/node/history/deadletter"
	"github.com/bucket-relay/bucket-relay/node/network/fleet"
	"github.com/bucket-relay/bucket-relay/node/status/query"
)

// openAdmin starts the admin API.
func (n *Node) openAdmin(ctx context.Context) error {
	ln, err := listen.TCP(ctx, n.env.Machine, n.cfg.HTTP, listen.DefaultLimits())
	if err != nil {
		return fmt.Errorf("http: %w", err)
	}
	hosts := slices.Clone(n.cfg.HTTPNames)
	if n.cfg.Advertise != "" {
		hosts = append(hosts, n.cfg.Advertise)
	}
	guard, authorize := n.access.Admin()
	sessions := login.New(authorize, func() string {
		return pageAddress(publicAddress(n.cfg.Advertise, ln.Addr().String()), n.config().SiteURLs())
	})
	if n.access.UsesToken() {
		authorize = n.access.LocalOnly(ln.Addr())
	}
	if n.access.IsLocalOnly() {
		sessions = login.NewLocal(authorize)
	}
	n.admin = access.NewServer(n.life, n.network.WatchAddress(admin.New(admin.Config{
		Hosts:          hosts,
		Authorize:      authorize,
		Identify:       n.access.Identify,
		At:             n.overview.At,
		ViewOf:         n.overview.ViewOf,
		Reject:         legacy.Reject,
		Names:          adminNames{n},
		LoadZone:       sendwindow.LoadZone,
		Page:           page.New(page.Config{Network: n.overview, Stages: n.overview.StagesForPage, Table: n.Table, Authorize: authorize}),
		ResolveSession: sessions.Resolve,
		Logger:         n.log.With("component", "admin"),
	}, slices.Concat(n.localHandlers(), n.networkHandlers(), []admin.Handlers{sessions.Handlers()})...)), n.log)
	n.admin.Start(guard.ListenAdmin(ln), func(err error) { n.fail(fmt.Errorf("admin API stopped: %w", err)) })
	return nil
}

// remoteAdmin returns the admin API that a site offers to members through its tunnel. It has no
// [admin.Config.Names], because authorize checks the queue that a request states. The member has resolved the name.
func (n *Node) remoteAdmin(authorize httpapi.Authorize) http.Handler {
	table := tables.New(tables.Config{Network: n.network, Static: true})
	return admin.New(admin.Config{
		Authorize: authorize,
		At:        n.overview.At,
		ViewOf:    n.overview.ViewOf,
		Logger:    n.log.With("component", "admin"),
	},
		append(n.localHandlers(), table.Handlers(), admin.Handlers{
			"GET /metrics":    rejectInTunnel,
			"GET /v1/tunnels": rejectInTunnel,
			"POST /v1/leave":  rejectInTunnel,
			"POST /v1/rejoin": rejectInTunnel,
		})...)
}

// rejectInTunnel serves the routes that a member forwards, and that a site does not offer.
func rejectInTunnel(http.ResponseWriter, *admin.Request) error {
	return httpapi.Problemf(httpapi.ErrClientOnly, "a site does not offer this request through its tunnel; send it to a member without the parameter node, or to the site itself")
}

// adminNames adapts a Node to admin.Names.
type adminNames struct{ node *Node }

// Catalog implements admin.Names.
func (a adminNames) Catalog() httpapi.Catalog { return a.node.catalog() }

// Queues implements admin.Names.
func (a adminNames) Queues() httpapi.QueueList { return a.node.reporter.Queues() }

// localHandlers returns the handlers for the node's own status, outboxes and inboxes.
func (n *Node) localHandlers() []admin.Handlers {
	own := query.HistoryReader{Name: n.cfg.Name, NodeID: n.id.Get().NodeID, History: n.history, NodeNames: n.network.Names().AllNodes}
	return []admin.Handlers{
		n.reporter.Handlers(), n.activity.Handlers(), n.overview.Handlers(), n.overview.History(own).Handlers(),
		n.outboxes.Handlers(), n.dead.Handlers(), n.failedFiles().Handlers(), {"POST /v1/reload": n.serveReload},
	}
}

// networkHandlers returns the handlers that a site does not offer through its tunnel.
func (n *Node) networkHandlers() []admin.Handlers {
	static := n.cfg.Kind() == config.KindStatic
	var backlog func(context.Context, string) httpapi.ClusterBacklog
	if n.cfg.Kind() != config.KindClient { // a site would fetch the spools of all nodes over its link
		backlogs := query.NewBacklogs(n.life, n.overview)
		n.loops.Go(backlogs.Wait)
		backlog = backlogs.Of
	}
	table := tables.New(tables.Config{
		Network:       n.network,
		Name:          n.cfg.Name,
		Static:        static,
		RecordContact: n.recordContact,
		NodeNames:     n.network.Names().NodesForSites,
		AllNodeNames:  n.network.Names().AllNodes,
		CheckSite:     n.checkSite,
		CheckFollower: n.checkFollower,
		Runs:          n.network.Runs(),
		Backlog:       backlog,
	})
	scraped := &metrics.Collector{Report: n.reporter.Report, Network: n.network.NetworkNumbers, AllowsSilence: n.reporter.AllowsSilence}
	var sites, backups admin.Handlers
	if !static {
		backups = n.backups.Handlers()
		scraped.Polls = table.Waiting
		sites = fleet.Handlers(n.fleetAdmin)
	}
	return []admin.Handlers{
		table.Handlers(), n.network.Handlers(), sites, backups, n.expected.Handlers(), n.notifier.Handlers(),
		n.gateway.Handlers(n.network.Runs().BeginTunnel), n.access.Tokens().Handlers(),
		access.Invitations{Name: n.cfg.Name, Tokens: n.access.Tokens(), Network: n.network, ReplaceSite: n.replaceSite}.Handlers(),
		legacy.Handlers(n.network, static), {"GET /metrics": admin.FromHTTP(scraped.Handler())},
	}
}

// pageAddress returns the advertised address, unless site_addresses has replaced it, as after a move of the member.
func pageAddress(advertised string, siteURLs []string) string {
	if len(siteURLs) == 0 || slices.Contains(siteURLs, "https://"+advertised) {
		return advertised
	}
	return strings.TrimPrefix(siteURLs[0], "https://")
}

// publicAddress returns the host:port at which other machines reach a listener, or "" if there is none.
func publicAddress(advertise, listening string) string {
	at, err := netip.ParseAddrPort(listening)
	if err != nil || advertise == "" || at.Addr().IsLoopback() {
		return ""
	}
	return net.JoinHostPort(advertise, strconv.Itoa(int(at.Port())))
}

// failedFiles returns the retained files that have failed at their consumers. The uploaders record their history.
func (n *Node) failedFiles() *deadletter.Letters {
	return deadletter.New(deadletter.Config{
		Sources:        []deadletter.Source{n.outboxes.FailedFiles()},
		AtWorkers:      true,
		CollectorNames: n.collectorNames,
	})
}
