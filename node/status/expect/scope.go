package expect

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/status/query"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// surroundings is the network at one moment.
type surroundings struct {
	table    fsm.Table
	sites    []httpapi.Site
	members  []query.Member                            // this node first
	removals func(cluster string) map[string]time.Time // see Config.Removals
}

func (net surroundings) hasMember(name string) bool {
	return slices.ContainsFunc(net.members, func(m query.Member) bool { return m.Name == name })
}

// sender must deliver files.
type sender struct {
	name   string
	joined time.Time // it owes no file for a period that began earlier; zero if unknown
	// unrecorded is set if the sender may deliver files that no member sends or receives.
	unrecorded doubt
}

// scope says whom a rule concerns.
type scope struct {
	senders []sender // sorted by name
	// required has the node ids of the members whose history must be complete to prove that a file is missing.
	required     []string
	hasCollector bool
	// hasBarredSites is set if from matches a site that may not send to the cluster.
	hasBarredSites bool
	unmatched      []string // the names without wildcards in from that no member or site has
}

// scopeOf returns the rule's scope in a network.
func (r rule) scopeOf(net surroundings) (s scope) {
	isMember := map[string]bool{}
	collects := map[string]bool{}
	for _, m := range net.members {
		isMember[m.NodeID] = true
	}
	var unrecorded doubt
	for _, c := range net.table.Clusters[fsm.ClusterName(r.Cluster)].Collectors {
		s.hasCollector = true
		collects[c.Node] = true
		if !isMember[c.Node] && !unrecorded.exists() {
			unrecorded = doubt{
				reason: fmt.Sprintf("cluster %s has an inbox that is not on a member, and no member records the files that sites send there", r.Cluster),
				remedy: message.Of("collect the cluster only on members, or remove the entry from expect"),
			}
		}
	}
	for _, m := range net.members {
		isSender := slices.Contains(r.From, m.Name)
		if isSender {
			s.senders = append(s.senders, sender{name: m.Name})
		}
		maySend := isSender || len(r.From) == 0
		mayHaveOnlyRecord := unrecorded.exists() && maySend // of a file for a collector that is not on a member
		if collects[m.NodeID] || !s.hasCollector || mayHaveOnlyRecord {
			s.required = append(s.required, m.NodeID)
		}
	}
	if len(r.From) > 0 {
		s.senders = append(s.senders, r.sitesOf(net, unrecorded)...)
		s.unmatched = r.unmatchedNames(net)
		s.hasBarredSites = slices.ContainsFunc(net.sites, func(site httpapi.Site) bool {
			return !site.Revoked && r.matches(site.Name) && !r.selects(site, net.table)
		})
		slices.SortFunc(s.senders, func(a, b sender) int { return httpapi.CompareNames(a.name, b.name) })
		return s
	}
	if !slices.ContainsFunc(net.sites, r.isSentBy) {
		unrecorded = doubt{}
	}
	s.senders = []sender{{name: anySender, unrecorded: unrecorded}}
	return s
}

// sitesOf returns the sites that must deliver files. A machine that was replaced is listed with a
// suffix, but delivers under the name in its token. All machines of a name are therefore one sender.
func (r rule) sitesOf(net surroundings, unrecorded doubt) (all []sender) {
	verified := map[string]bool{}
	for _, site := range net.sites {
		verified[site.Name] = site.Verified
	}
	for _, site := range net.sites {
		name, _, hasSuffix := strings.Cut(site.Name, "~")
		if !site.Revoked && !(hasSuffix && verified[name]) && r.selects(site, net.table) {
			all = append(all, sender{name: site.Name, joined: site.FirstSeen, unrecorded: unrecorded})
		}
	}
	return all
}

// selects reports whether from selects a site. A pattern skips a site that may not send to the cluster.
func (r rule) selects(site httpapi.Site, table fsm.Table) bool {
	if grant, found := table.Grant(site.Token); found && !grant.Allows("send:"+r.Cluster) {
		return slices.Contains(r.From, site.Name)
	}
	return r.matches(site.Name)
}

// unmatchedNames returns the names without wildcards in from that no member or site has.
func (r rule) unmatchedNames(net surroundings) (names []string) {
	for i, name := range r.From {
		hasName := func(s httpapi.Site) bool { return r.from[i].Matches(s.Name) }
		if !net.hasMember(name) && !strings.ContainsAny(name, "*?[") && !slices.ContainsFunc(net.sites, hasName) {
			names = append(names, name)
		}
	}
	return names
}

func (r rule) isSentBy(site httpapi.Site) bool {
	return slices.ContainsFunc(site.Sends, func(q httpapi.SiteQueue) bool { return q.Cluster == r.Cluster })
}
