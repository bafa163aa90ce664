package status

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/sending"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// This file watches the invitations. It reads them from the table, because a pool may have no worker for months.

// awaitedWarningTime is how long senders may queue files for an invited site before that is a warning.
const awaitedWarningTime = 7 * 24 * time.Hour

// awaitedIssues returns the invited sites for which senders may keep queueing files in vain.
func (r *Reporter) awaitedIssues() (all []health.Issue) {
	now := time.Now()
	for _, site := range r.cfg.Network.AwaitedSites() {
		var c spool.Condition
		switch {
		case !site.HasJoined && now.After(site.Expires):
			c = spool.Waiting(spool.CodeInvitation,
				fmt.Sprintf("its invitation has expired unused at %s, and senders still queue files for it", site.Expires.Format(time.RFC3339)),
				message.Format("run %s, and then %s", httpapi.ReplaceCommand(site.Name), httpapi.AwaitedRemedy(site.Name)))
		case now.Sub(site.Made) > awaitedWarningTime:
			c = spool.Waiting(spool.CodeInvitation,
				fmt.Sprintf("it was invited at %s and has not opened its inbox, so senders queue files for it", site.Made.Format(time.RFC3339)),
				httpapi.AwaitedRemedy(site.Name))
		default:
			continue
		}
		all = append(all, health.Subject{Kind: health.KindSite, Name: site.Name}.Issue("invitation "+site.Token, c))
	}
	return all
}

// invitationIssues returns the pools that cannot get new workers, or soon cannot.
func (r *Reporter) invitationIssues(outboxes []sending.Status, sites []httpapi.Site) (all []health.Issue) {
	pools := r.cfg.Network.InvitedPools()
	if len(pools) == 0 {
		return nil
	}
	table, _ := r.cfg.Network.Table()
	members, _ := r.cfg.Network.Members() // it fails only on a node that is no member
	now := time.Now()
	for _, pool := range pools {
		subject := health.Subject{Kind: health.KindCluster, Name: pool.Name}
		stranded := 0
		if !hasLastingInbox(table, pool.Name) {
			stranded = availableJobs(pool.Name, outboxes, sites)
		}
		if c := poolExpiry(pool, sites, stranded, now); !c.OK() {
			issue := subject.Issue("invitation expires", c)
			if c.Status == spool.StatusStuck {
				issue.Files = stranded
			}
			all = append(all, issue)
		}
		if c := dividedRoutes(pool, sites); !c.OK() {
			all = append(all, subject.Issue("routes", c))
		}
		for _, inv := range pool.Invitations {
			if c := fewServers(inv, r.cfg.Network.InvitedServers(inv.TokenID), members.Members); !c.OK() && now.Before(inv.Expires) {
				all = append(all, subject.Issue("servers of invitation "+inv.TokenID, c))
			}
		}
	}
	return all
}

// poolExpiry returns the one condition of a pool whose invitations end. stranded counts the jobs that need an invited worker.
func poolExpiry(pool httpapi.InvitedPool, sites []httpapi.Site, stranded int, now time.Time) spool.Condition {
	last := pool.Last()
	at := last.Expires.Format(time.RFC3339)
	if !now.Before(last.Expires) {
		reason := fmt.Sprintf("the last invitation for workers of cluster %s, %s, has expired at %s", pool.Name, last.Name, at)
		if stranded > 0 {
			return spool.Stuck(spool.CodeTokenExpiry, reason+", and jobs wait", last.Remedy())
		}
		return spool.Waiting(spool.CodeTokenExpiry, reason,
			message.Format("%s; if the pool is no longer used, run only the last command", last.Remedy()))
	}
	if last.EndsSoon(now) {
		return spool.Waiting(spool.CodeTokenExpiry,
			fmt.Sprintf("the last invitation for workers of cluster %s, %s, expires at %s", pool.Name, last.Name, at), last.Remedy())
	}
	for _, inv := range pool.Invitations {
		if inv.EndsSoon(now) && slices.ContainsFunc(sites, func(s httpapi.Site) bool { return s.Token == inv.TokenID && !s.Silent }) {
			return spool.Waiting(spool.CodeTokenExpiry,
				fmt.Sprintf("workers of cluster %s use the invitation %s, which expires at %s", pool.Name, inv.Name, inv.Expires.Format(time.RFC3339)),
				fmt.Sprintf("restart them with the invitation %s that expires at %s", last.Name, at))
		}
	}
	return spool.Condition{}
}

// dividedRoutes describes a stage whose running workers differ in --to. Some jobs then skip a stage that was inserted.
func dividedRoutes(pool httpapi.InvitedPool, sites []httpapi.Site) spool.Condition {
	members := map[string][]string{} // by the cluster of their results
	for _, inv := range pool.Invitations {
		isInUse := slices.ContainsFunc(sites, func(s httpapi.Site) bool { return s.Token == inv.TokenID && !s.Silent })
		if inv.Member() != "" && isInUse {
			members[inv.Results] = append(members[inv.Results], inv.Member())
		}
	}
	if len(members) < 2 {
		return spool.Condition{}
	}
	var routes []string
	for _, to := range slices.Sorted(maps.Keys(members)) {
		slices.Sort(members[to])
		routes = append(routes, fmt.Sprintf("%s (on %s)", cmp.Or(to, "nowhere"), strings.Join(slices.Compact(members[to]), ", ")))
	}
	return spool.Waiting(spool.CodeInvitation,
		fmt.Sprintf("the workers of stage %s send their results to %s, so its jobs take different routes", pool.Name, strings.Join(routes, " and to ")),
		fmt.Sprintf("repeat the line with `--from %s` and one --to on each of these members, and end any other worker in a terminal", pool.Name))
}

// hasLastingInbox reports whether a pool has an inbox that needs no invitation for workers.
func hasLastingInbox(table fsm.Table, pool string) bool {
	return slices.ContainsFunc(table.Clusters[fsm.ClusterName(pool)].Collectors, func(c fsm.Collector) bool {
		grant, _ := table.Grant(c.Token)
		return !grant.IsForWorkers()
	})
}

// availableJobs counts the jobs of this member and of the sites. Every other member lists the issue with its own jobs.
func availableJobs(pool string, outboxes []sending.Status, sites []httpapi.Site) (jobs int) {
	for _, s := range outboxes {
		for _, stage := range s.Stages {
			if stage.Cluster == pool {
				jobs += stage.Available()
			}
		}
	}
	for _, s := range sites {
		for _, stage := range s.Stages {
			if stage.Cluster == pool {
				jobs += s.AvailableJobs(stage)
			}
		}
	}
	return jobs
}

// fewServers describes an invitation with which no worker can join after a failure that the network survives. servers is
// nil if they are unknown.
func fewServers(inv httpapi.WorkInvitation, servers []string, members []httpapi.Member) spool.Condition {
	const tolerantMembers, neededServers = 3, 2
	var present, named int
	for _, m := range members {
		if hasLeft := !m.NeedsNetworkKey(); hasLeft {
			continue
		}
		present++
		if m.HTTP == "" || slices.ContainsFunc(servers, m.HasURL) { // a member whose address is unknown may be named
			named++
		}
	}
	if servers == nil || present < tolerantMembers || named >= neededServers {
		return spool.Condition{}
	}
	effect := "only one of the %d members, so no new worker can join while that member is down"
	if named == 0 {
		effect = "none of the %d members, so no new worker can join"
	}
	return spool.Waiting(spool.CodeInvitation, fmt.Sprintf("the invitation %s for workers of cluster %s names "+effect, inv.Name, inv.Pool, present), inv.Remedy())
}
