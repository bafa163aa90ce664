package network

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/site"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// client connects a node to a network of which it is not a member. It follows the table and
// registers its collectors over HTTP, using the configured servers. A server is a member, a load
// balancer in front of members, or a legacy network server.
type client struct {
	deps
	servers  *site.Servers
	follower *follower
	stop     context.CancelFunc
	wg       sync.WaitGroup

	missing map[fsm.CollectorID]time.Time // when the legacy server stopped listing each collector; owned by the follower
	ignored []string                      // unusable entries of the legacy server's table; owned by the follower
}

// openClient starts to follow the table.
func openClient(s deps) *client {
	c := newClient(s)
	c.start()
	return c
}

func newClient(s deps) *client {
	s.log = s.log.With("component", "network")
	c := &client{deps: s, missing: map[fsm.CollectorID]time.Time{}}
	c.follower = newFollower(s, s.selectedServers, c.checkNetwork)
	c.servers = site.NewServers(s.selectedServers, s.clients.get, &c.follower.outage)
	c.follower.onForeign = c.pollLegacy
	c.follower.onNative = func(addr string) { c.servers.SetLegacy(addr, false) }
	c.follower.onTable = func(table *httpapi.Clusters) {
		c.names.Record(table.NodeNames())
		if c.roster != nil {
			c.roster.Learn(table.Members)
		}
	}
	c.follower.wait = min(max(followWait, s.cfg.Network.Heartbeat), httpapi.MaxWait)
	c.follower.poller = site.NewPoller(s.id.Get().NodeID, s.beats, s.reports, s.guard)
	return c
}

func (c *client) start() {
	ctx, stop := context.WithCancel(context.Background())
	c.stop = stop
	c.wg.Go(func() { c.follower.follow(ctx, func() bool { return true }) })
	if c.roster != nil {
		c.wg.Go(func() { c.rosterLoop(ctx) })
	}
}

func (c *client) close() {
	c.stop()
	c.wg.Wait()
}

// rosterLoop saves and tests the addresses of the site's servers until ctx ends.
func (c *client) rosterLoop(ctx context.Context) {
	c.roster.Loop(ctx, site.RosterLoop{
		Path:      filepath.Join(c.cfg.DataDir, datadir.ServersFile),
		NetworkID: func() string { return c.id.Get().NetworkID },
		Test: func(ctx context.Context, addr string) (string, error) {
			server, err := httpapi.NewPeerClient(c.clients.access, addr)
			if err != nil {
				return "", err
			}
			defer server.Close()
			return server.MemberName(ctx, c.id.Get().NodeID, c.id.Get().NetworkID)
		},
	})
}

// remedyOtherNetwork is the remedy for a client node whose server belongs to another network.
var remedyOtherNetwork = message.Format("if the server replaces the only member of this node's network, run %s; "+
	"to switch to that network, remove %s and %s from data_dir", message.RunOnMember("sites adopt"), datadir.IdentityFile, datadir.TableFile)

// checkNetwork permanently adopts the first network that responds, and rejects any other. A server of
// another network would send files to the wrong collectors.
func (c *client) checkNetwork(networkID string) error {
	if err := c.id.Belongs(networkID); err != nil {
		return fmt.Errorf("%w; %s", err, remedyOtherNetwork)
	}
	own := c.id.Get().NetworkID
	if networkID == "" && own != "" {
		return fmt.Errorf("the server belongs to no network, but this node belongs to network %s", own)
	}
	if own == networkID {
		return nil
	}
	// The current table may come from a legacy server, with an index that this node assigned.
	c.tables.forgetIndex()
	if err := c.tables.saveOrRemove(); err != nil {
		return err
	}
	return c.id.Joined(networkID)
}

// pollLegacy handles a server that does not speak this API. It polls the server as a legacy server,
// then sleeps for the heartbeat interval or legacyPollInterval, whichever is shorter.
//
// Once the node knows a network id, it rejects such servers, so that another program at the same
// address cannot redirect files.
func (c *client) pollLegacy(ctx context.Context, server *httpapi.Client) error {
	if own := c.id.Get().NetworkID; own != "" {
		return fmt.Errorf("%s: %w; this node belongs to network %s; to switch to another network, remove %s and %s from data_dir",
			server.Addr(), httpapi.ErrForeign, own, datadir.IdentityFile, datadir.TableFile)
	}
	clusters, err := server.LegacyClusters(ctx)
	if err != nil {
		return err
	}
	table, ignored, err := clusters.Table()
	if err != nil {
		return err
	}
	if !slices.Equal(ignored, c.ignored) {
		c.ignored = ignored
		c.log.Warn("ignoring invalid entries in the table of the Node.js network server; they receive no files", "left_out", ignored)
	}
	if c.servers.SetLegacy(server.Addr(), true) {
		c.log.Info("server uses the protocol of bucket-relay for Node.js", "server", server.Addr())
	}
	now, _ := c.tables.get()
	c.keepMissing(table, now)
	table.Index = now.Index
	if !sameCollectors(table, now) {
		table.Index++
		c.tables.replace(table)
	}
	c.follower.failure.set("", nil)
	await.Sleep(ctx, min(c.cfg.Network.Heartbeat, legacyPollInterval))
	return nil
}

// missingBeats is the number of heartbeat intervals for which a collector is kept after the legacy
// server stops listing it.
const missingBeats = 3

// keepMissing copies collectors that next lacks from the current table, for missingBeats heartbeat
// intervals. The legacy server keeps its table only in memory, so after a restart it lists no
// collectors until they register again. Their pending deliveries must survive that time. A
// collector whose address now belongs to another collector is not kept.
func (c *client) keepMissing(next, now fsm.Table) {
	known := map[fsm.CollectorID]bool{}
	places := map[string]bool{}
	for _, cl := range next.Clusters {
		for _, m := range cl.Collectors {
			known[m.ID] = true
			places[m.HostPort()] = true
			delete(c.missing, m.ID)
		}
	}
	for name, was := range now.Clusters {
		actual := next.Clusters[name]
		for _, m := range was.Collectors {
			if known[m.ID] || places[m.HostPort()] {
				continue
			}
			since, waits := c.missing[m.ID]
			if !waits {
				since = time.Now()
				c.missing[m.ID] = since
			}
			if time.Since(since) < missingBeats*c.cfg.Network.Heartbeat {
				actual.Collectors = append(actual.Collectors, m)
			} else {
				delete(c.missing, m.ID)
			}
		}
		if len(actual.Collectors) > len(next.Clusters[name].Collectors) {
			actual.Name = name
			actual.Mode = fsm.ModeAll
			actual.FailoverAfter = fsm.DefaultFailoverAfter
			fsm.SortCollectors(actual.Collectors)
			next.Clusters[name] = actual
		}
	}
}

// legacyPollInterval is the longest interval between polls of a legacy server, which has no long poll.
const legacyPollInterval = 5 * time.Second

// sameCollectors reports whether two tables have the same clusters and collectors. It ignores the
// indexes.
func sameCollectors(a, b fsm.Table) bool {
	return maps.EqualFunc(a.Clusters, b.Clusters, func(x, y fsm.Cluster) bool {
		return x.Partial == y.Partial && x.InvitesWorkers == y.InvitesWorkers && slices.Equal(x.Collectors, y.Collectors)
	})
}

// PutCollector implements registry. It uses the first server that responds.
func (c *client) PutCollector(ctx context.Context, cluster, id string, reg httpapi.Registration) (httpapi.Registered, error) {
	var out httpapi.Registered
	err := c.servers.DoUnlessOutage(ctx, func(ctx context.Context, server *httpapi.Client, legacy bool) (err error) {
		if legacy {
			out, err = server.Register(ctx, httpapi.LegacyRegistration{Cluster: cluster, ID: id, Address: reg.Address, Port: reg.Port})
			out.Index = 0 // a legacy server has no index; the next poll shows the change
			return err
		}
		if err := c.host.RegistrationErr(server.Addr()); err != nil {
			return site.Unsent(err)
		}
		if out, err = server.PutCollector(ctx, cluster, id, reg); errors.Is(err, httpapi.ErrForbidden) {
			server.Close() // the connection may predate the certificate
		}
		return err
	})
	return out, err
}

// freeID implements registry. An absent collector stays in the table, and may hold the id that
// this node used before it lost its data directory, so freeID deletes it. A live holder whose
// port is in use on this machine belongs to another local node of the same name, and is kept.
func (c *client) freeID(ctx context.Context, current config.Collector) (kept bool, err error) {
	if !c.mayFree(ctx, current) {
		return false, nil
	}
	err = c.servers.Do(ctx, func(ctx context.Context, server *httpapi.Client, legacy bool) error {
		if legacy {
			return nil
		}
		doc, err := server.Clusters(ctx, 0, 0)
		if err != nil {
			return err
		}
		for _, one := range doc.Clusters[string(current.Cluster)].Collectors {
			if one.ID != string(current.ID) || !one.External || one.Node == c.id.Get().NodeID {
				continue
			}
			if !one.Alive && !c.mayDelete() {
				return nil
			}
			if !one.Alive {
				return server.DeleteCollector(ctx, string(current.Cluster), one.ID)
			}
			kept = one.Port != current.Port && c.isTaken(ctx, net.JoinHostPort(one.Address, strconv.Itoa(one.Port)))
		}
		return nil
	})
	return kept, err
}

// mayFree reports whether the local table leaves anything for freeID to do. A conflict may last for days, and
// a request for the table with each registration would be expensive on a metered link.
func (c *client) mayFree(ctx context.Context, current config.Collector) bool {
	holder, listed := c.tables.current().Collector(current.ID)
	if !listed {
		return true
	}
	if absent, _ := c.tables.absentees(); !absent[holder.ID].IsZero() {
		return c.mayDelete()
	}
	return !holder.Tunneled() && holder.Port != current.Port && c.isTaken(ctx, holder.HostPort())
}

// mayDelete reports whether this node may delete the collector of another node. With an ordinary token, the
// server would permit the deletion only if an operator has just handed the collector to this node. Files would
// then bypass the collector until it has registered again.
func (c *client) mayDelete() bool {
	if !keyring.IsClient(c.id.Get().NodeID) {
		return true
	}
	return c.guard != nil && c.guard.IsAdmin()
}

// isTaken reports whether a local address is in use.
func (c *client) isTaken(ctx context.Context, address string) bool {
	l, err := c.machine.Stack().Listen(ctx, address, dial.NoKeepAlive)
	if err == nil {
		_ = l.Close() // the listener was only a test
	}
	return dial.Is(err, syscall.EADDRINUSE)
}

// inheritance returns the collectors of a cluster that this node may take over from its invitation or a former device.
func (c *client) inheritance(ctx context.Context, cluster fsm.ClusterName) (got httpapi.Inheritance, err error) {
	if !keyring.IsClient(c.id.Get().NodeID) {
		return got, nil
	}
	err = c.servers.DoUnlessOutage(ctx, func(ctx context.Context, server *httpapi.Client, legacy bool) (err error) {
		if legacy {
			return nil
		}
		if err := c.host.RegistrationErr(server.Addr()); err != nil {
			return site.Unsent(err)
		}
		got, err = server.Inheritance(ctx, string(cluster))
		got.Collectors = slices.DeleteFunc(got.Collectors, func(id fsm.CollectorID) bool { return fsm.CheckIdent(string(id)) != nil })
		return err
	})
	return got, err
}

// leave removes a client node from its network. The reports end first: removing a collector ends the
// current poll, and the report in the next poll could arrive after the removal and list the site again.
func (c *client) leave(ctx context.Context, all []*registrar) error {
	if !c.follower.failure.causedBy(httpapi.ErrClone).OK() {
		return httpapi.Problemf(httpapi.ErrClone, "this machine is a clone, and leaving would remove the inboxes of the first machine; stop this node instead")
	}
	c.follower.poller.Left.Store(true)
	err := c.unregister(ctx, all)
	c.follower.poller.Left.Store(err == nil)
	return err
}

// unregister removes collectors of this node from the table, and the node from the list of sites.
func (c *client) unregister(ctx context.Context, all []*registrar) error {
	var errs []error
	for _, r := range all {
		err := c.servers.Do(ctx, func(ctx context.Context, server *httpapi.Client, legacy bool) error {
			if legacy {
				return server.Remove(ctx, string(r.effective.ID))
			}
			return server.DeleteCollector(ctx, string(r.cfg.Cluster), string(r.effective.ID))
		})
		if !errors.Is(err, httpapi.ErrNotFound) {
			errs = append(errs, err)
		}
	}
	err := errors.Join(errs...)
	if err == nil && c.reports != nil {
		c.leaveSites(ctx)
	}
	return err
}

// leaveSites removes a leaving client node from the list of sites. A failure does not prevent leaving: the
// site then becomes silent, and an operator removes it.
func (c *client) leaveSites(ctx context.Context) {
	err := c.servers.Do(ctx, func(ctx context.Context, server *httpapi.Client, legacy bool) error {
		if legacy {
			return nil
		}
		return server.LeaveSites(ctx, c.id.Get().NodeID)
	})
	if err != nil {
		c.log.Warn("cannot remove this node from the list of sites", "err", err, "remedy", fmt.Sprintf("run %s", message.RunOnMember("sites rm")))
	}
}
