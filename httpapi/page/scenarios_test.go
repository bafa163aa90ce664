package page

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// newHealthyNetwork returns three nodes that deliver files to three clusters. The first nodes get
// the given names.
func newHealthyNetwork(names ...string) *fakeNetwork {
	s := &fakeNetwork{table: httpapi.Clusters{Clusters: map[string]httpapi.Cluster{}}}
	names = append(names, "", "", "")
	for i, role := range []httpapi.Role{httpapi.RoleLeader, httpapi.RoleVoter, httpapi.RoleVoter} {
		name := cmp.Or(names[i], fmt.Sprint("n", i+1))
		s.nodes = append(s.nodes, NodeReport{Name: name, NodeID: fmt.Sprint("id", i), Activity: activityOfAnHour(i), Status: httpapi.Status{
			Version: "v0.5.0", Name: name, Role: role, Leader: "n1", Standing: httpapi.Standing{Status: httpapi.StatusOK},
			Disk: &httpapi.Disk{FreeBytes: int64(40+i) * 1e9, SizeBytes: 200e9},
		}})
	}
	s.addRoute(0, "camera", "images@images_a", 7)
	s.addRoute(1, "camera", "images@images_a", 2.5)
	s.addRoute(1, "camera", "images@images_b", 2.5)
	s.addRoute(2, "checkout", "orders@erp", 0.4)
	s.addRoute(0, "exports", "archive@vault", 0)
	s.addInbox(0, "images@images_a", 9.5)
	s.addInbox(2, "images@images_b", 2.5)
	s.addInbox(1, "orders@erp", 0.4)
	s.addInbox(2, "archive@vault", 0)
	return s
}

// newBusyNetwork returns a healthy network in which two directories are being copied. The README has its picture.
func newBusyNetwork() *fakeNetwork {
	s := newHealthyNetwork()
	for i, a := range []httpapi.Account{{Delivered: 28412, ToGo: 6300, BytesPerS: 28e5}, {Delivered: 9140, ToGo: 11700, BytesPerS: 2e6}} {
		a.DeliveredBytes, a.ToGoBytes = int64(a.Delivered)*4e5, int64(a.ToGo)*4e5
		a.LeftS = float64(a.ToGoBytes / a.BytesPerS)
		camera := &s.nodes[i].Spools[0]
		camera.Copy = &httpapi.Copy{Path: "/data/camera"}
		camera.Account = &a
		camera.Queued, camera.OldestS = a.ToGo, 3600
		samples := s.nodes[i].Activity.Samples
		for j := range samples {
			samples[j].Queued = a.ToGo + a.Delivered*(len(samples)-1-j)/len(samples)
		}
	}
	s.nodes[2].Spools[0].Account = &httpapi.Account{Delivered: 1438, DeliveredBytes: 1438 * 4e5}
	return s
}

// newStuckNetwork returns a network with a stuck queue, dead letters, and a pool whose cluster has
// no reachable collector.
func newStuckNetwork(names ...string) *fakeNetwork {
	s := newHealthyNetwork(names...)
	rejected := spool.Stuck("", "cannot send 2026/a.jpg, because collector images on n3 does not accept files in subdirectories",
		"set `subdirectories: true` for that collector and reload its node")

	rejected.Since = time.Now().Add(-14 * time.Minute)
	s.addQueue(0, "images@images_b", 231, 840, rejected)
	s.addQueue(1, "images@images_b", 12, 100, rejected)
	s.table.Clusters["orders"].Collectors[0].Alive = false
	s.addQueue(2, "orders@", 38, 95, spool.Waiting(spool.CodeRetrying, "no collector of cluster orders is accepting files", "if this persists, check the collectors"))
	for i := range s.nodes {
		a := &s.nodes[i].Activity
		a.Rates = slices.DeleteFunc(a.Rates, func(r httpapi.ActivityRate) bool { return r.Collector == "erp" || r.Collector == "images_b" })
		for j := range 28 {
			sample := &a.Samples[len(a.Samples)-28+j]
			sample.Queued, sample.Sent, sample.Received = 94*j/27, sample.Sent*3/4, sample.Received*3/4
		}
	}
	s.nodes[1].Spools[0].Account.Failed = 250
	for i := range 250 {
		s.dead = append(s.dead, httpapi.DeadFile{
			ID: fmt.Sprintf("d%03d", i), Spool: "camera", Name: fmt.Sprintf("picture-%03d.jpg", i), Size: 1 << 20, Code: "too-large",
			Reason: "the file exceeds the limit of 1 MB", Attempts: 1, At: time.Now().Add(-time.Hour),
		})
	}
	return s
}

// newFleetNetwork returns a healthy network with n sites. Each truck has a cluster of its own, and
// all shops are collectors of one cluster. Every 37th site is silent, and two sites are stuck.
func newFleetNetwork(n int) *fakeNetwork {
	s, now := newHealthyNetwork(), time.Now()
	s.addInbox(0, "tracking@tracking_a", 21)
	s.addInbox(1, "tracking@tracking_b", 19)
	for i := 1; i <= n; i++ {
		site := httpapi.Site{
			NodeID: fmt.Sprint("site", i), Version: "v0.5.0", LastContact: now.Add(-time.Duration(i%50) * time.Second), Status: httpapi.StatusOK,
			Address: "192.0.2.17", Server: "n1", TokenExpires: new(now.Add(time.Duration(30+i%300) * 24 * time.Hour)),
			Spools: []httpapi.Spool{{Name: "positions", Kind: httpapi.KindOutbox, Path: "/srv/relay/out"}},
		}
		if i%7 == 0 {
			site.Version = "v0.4.0"
		}
		switch {
		case i%37 == 0:
			site.Silent, site.LastContact = true, now.Add(-time.Duration(i)*time.Minute)
			site.SetCondition(spool.Waiting("", "the site has missed three heartbeats", "check the site's power and link"))
		case i == 404 || i == 512:
			site.Backlog, site.Oldest = 3*i, new(now.Add(-5*time.Hour))
			site.SetCondition(spool.Stuck("", "outbox positions: the disk is full", "free space on the disk of /srv/relay/out"))
		}
		cluster, inbox := "orders", ""
		switch {
		case i%10 < 6:
			site.Name, cluster = fmt.Sprint("truck-", i), "tracking"
			inbox = httpapi.QueueName(site.Name, site.Name)
		case i%10 < 9:
			site.Name = fmt.Sprint("shop-", i)
			inbox = httpapi.QueueName("prices", site.Name)
		default:
			site.Name = fmt.Sprint("depot-", i)
		}
		if inbox != "" {
			s.addCollector(inbox, site.NodeID, !site.Silent)
			s.addRoute(2, "dispatch", inbox, float64(i%2)/60)
			site.Collectors = []string{site.Name}
		}
		site.Sends = []httpapi.SiteQueue{{Cluster: cluster, Queued: site.Backlog}}
		s.sites = append(s.sites, site)
	}
	for j := range s.nodes[0].Activity.Samples {
		sample := &s.nodes[0].Activity.Samples[j]
		sample.SitesQueued, sample.Received = 2200+548*j/119, sample.Received+1200
	}
	return s
}

// activityOfAnHour returns a full series whose shape depends on the node.
func activityOfAnHour(node int) httpapi.Activity {
	a, end := httpapi.Activity{StepS: 30}, time.Now().Add(-settleSeconds*time.Second).Truncate(30*time.Second)
	for i := range 119 {
		x := float64(i + 9*node)
		files := uint64(120 + 35*math.Sin(x/11) + 12*math.Sin(x/1.7))
		a.Samples = append(a.Samples, httpapi.ActivitySample{
			Start: end.Add(time.Duration(i-118) * 30 * time.Second), Seconds: 30, Sent: files, Received: files + 8, Queued: max(0, 9-max(i-40, 40-i)),
		})
	}
	return a
}

func (s *fakeNetwork) addCollector(queue, nodeID string, alive bool) {
	cluster, collector, _ := httpapi.CutQueueName(queue)
	c := s.table.Clusters[cluster]
	c.Mode, c.Collectors = fsm.ModeOne, append(c.Collectors, httpapi.ClusterCollector{ID: collector, Node: nodeID, State: fsm.StateActive, Alive: alive})
	s.table.Clusters[cluster] = c
}

func (s *fakeNetwork) addInbox(node int, queue string, filesPerS float64) {
	cluster, collector, _ := httpapi.CutQueueName(queue)
	n := &s.nodes[node]
	s.addCollector(queue, n.NodeID, true)
	n.Spools = append(n.Spools, httpapi.Spool{
		Name: collector, Kind: httpapi.KindInbox, Path: "/srv/relay/" + collector, Inbox: &httpapi.InboxCounts{Cluster: cluster, Collector: collector, LastFile: new(time.Now())},
	})
	n.Activity.Rates = append(n.Activity.Rates, httpapi.ActivityRate{Kind: httpapi.KindInbox, Spool: collector, Cluster: cluster, Collector: collector, FilesPerS: filesPerS})
}

// addRoute makes an outbox deliver to a collector. It creates the outbox if necessary.
func (s *fakeNetwork) addRoute(node int, outbox, queue string, filesPerS float64) {
	cluster, collector, _ := httpapi.CutQueueName(queue)
	n := &s.nodes[node]
	i := slices.IndexFunc(n.Spools, func(sp httpapi.Spool) bool { return sp.Name == outbox })
	if i < 0 {
		i, n.Spools = len(n.Spools), append(n.Spools, httpapi.Spool{Name: outbox, Kind: httpapi.KindOutbox, Path: "/srv/relay/" + outbox})
		n.Spools[i].Account = &httpapi.Account{Delivered: 900, DeliveredBytes: 900 * 4e5}
	}
	n.Spools[i].Targets = append(n.Spools[i].Targets, httpapi.Target{Cluster: cluster, Collector: collector, State: httpapi.TargetOK})
	n.Activity.Rates = append(n.Activity.Rates, httpapi.ActivityRate{
		Kind: httpapi.KindOutbox, Spool: outbox, Cluster: cluster, Collector: collector, FilesPerS: filesPerS, BytesPerS: 4e5 * filesPerS,
	})
}

// addQueue queues files in a node's first outbox. As on a real node, the outbox and the node repeat
// the queue's condition.
func (s *fakeNetwork) addQueue(node int, queue string, files int, oldestS float64, c spool.Condition) {
	cluster, collector, _ := httpapi.CutQueueName(queue)
	n := &s.nodes[node]
	sp := &n.Spools[0]
	q := httpapi.Queue{Spool: sp.Name, Queue: queue, Cluster: cluster, Collector: collector, Files: files, OldestS: oldestS}
	q.SetCondition(c)
	n.Queues, sp.Queued, sp.OldestS = append(n.Queues, q), sp.Queued+files, oldestS
	sp.Account.ToGo += files
	sp.Account.ToGoBytes += int64(files) * 4e5
	if collector == "" {
		sp.Pools = append(sp.Pools, q)
	} else {
		target := httpapi.Target{Cluster: cluster, Collector: collector, State: httpapi.TargetOK, Queued: files, OldestS: oldestS}
		target.SetCondition(c)
		sp.Targets = append(slices.DeleteFunc(sp.Targets, func(t httpapi.Target) bool { return t.Collector == collector }), target)
	}
	c.Reason = queue + ": " + c.Reason
	sp.SetCondition(c)
	c.Reason = "queue " + c.Reason
	n.Status.SetCondition(c)
	sp.Source, n.Status.Source = httpapi.SourceQueue, httpapi.SourceQueue
}

// newShopsNetwork returns a healthy network with n shops that send sales and collect prices. The member
// measures their rates. shop-2 is silent, shop-3 has a backlog, and shop-4 is revoked.
func newShopsNetwork(n int) *fakeNetwork {
	s, now := newHealthyNetwork(), time.Now()
	s.addInbox(0, "sales@sales-0a1b", float64(n-2)/10)
	for i := 1; i <= n; i++ {
		site := httpapi.Site{
			Name: fmt.Sprint("shop-", i), NodeID: fmt.Sprint("site", i), Verified: true, Version: "v0.5.0", Status: httpapi.StatusOK,
			LastContact: now.Add(-time.Duration(i%50) * time.Second), Address: "192.0.2.17", Server: "n1", Sends: []httpapi.SiteQueue{{Cluster: "sales"}},
			Token: fmt.Sprint("token", i), TokenExpires: new(now.Add(time.Duration(30+i%300) * 24 * time.Hour)),
			Collectors: []string{fmt.Sprintf("prices-%012x", 9999-i)}, // the ids sort in the opposite order
			Rights:     &httpapi.SiteRights{Send: []string{"sales"}, Collect: []string{"prices"}, Renews: i%5 > 0, State: httpapi.RightsCurrent},
			Managed:    httpapi.ManagedAll, LastSent: new(now.Add(-time.Duration(i) * time.Minute)), LastReceived: new(now.Add(-5 * time.Hour)),
		}
		switch i {
		case 2:
			site.Silent, site.LastContact, site.Rights.State = true, now.Add(-3*time.Hour), httpapi.RightsPending
			site.SetCondition(spool.Waiting("", "silent: no contact", "check the site's power and its link"))
		case 3:
			site.Backlog, site.Sends[0].Queued, site.Oldest = 30, 30, new(now.Add(-time.Minute))
		case 4:
			site.Revoked = true
			site.SetCondition(spool.Stuck("", "its token token4 was revoked", "run `bucket-relay invite shop-4 --replace` for a new device"))
		}
		if site.Status == httpapi.StatusOK {
			s.nodes[0].Activity.Senders = append(s.nodes[0].Activity.Senders, httpapi.SenderRate{Collector: "sales-0a1b", Node: site.NodeID, Site: site.Name, FilesPerS: 0.1})
		}
		inbox := httpapi.QueueName("prices", site.Collectors[0])
		s.addCollector(inbox, site.NodeID, !site.Silent)
		s.addRoute(2, "price-lists", inbox, 0)
		s.sites = append(s.sites, site)
	}
	return s
}
