package httpapi

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// WorkInvitation describes an invitation for workers, without its secret.
type WorkInvitation struct {
	Name, TokenID string
	Pool          string
	Results       string // the cluster for results; empty if there is none
	Expires       time.Time
}

// WorkInvitationOf describes a token, and reports whether it is for workers. Expires is zero.
func WorkInvitationOf(name, tokenID string, scopes []string) (_ WorkInvitation, isForWorkers bool) {
	inv := WorkInvitation{Name: name, TokenID: tokenID}
	for _, scope := range scopes {
		switch kind, cluster, _ := strings.Cut(scope, ":"); kind {
		case "collect":
			inv.Pool = cluster
		case "send":
			inv.Results = cluster
		}
	}
	return inv, slices.Contains(scopes, fsm.ScopeWork)
}

// Remedy returns the steps that replace the invitation. They revoke its token, because its successor has the same name.
func (inv WorkInvitation) Remedy() message.Text {
	invite := message.RunOnMember("invite", message.Word(inv.Name)).With("--work", message.Cluster(inv.Pool))
	if inv.Results != "" {
		invite = invite.With("--send", message.Cluster(inv.Results))
	}
	return message.Format("create another invitation with %s, and restart the workers with it; then run %s", invite, inv.RevokeCommand())
}

// RevokeCommand returns the command that ends the invitation and its workers.
func (inv WorkInvitation) RevokeCommand() message.Command {
	return message.RunOnMember("token revoke", message.Word(inv.TokenID))
}

// InvitedPool is a cluster with its invitations for workers.
type InvitedPool struct {
	Name        string
	Invitations []WorkInvitation // at least one, sorted by expiry; none is revoked
}

// Last returns the invitation that expires last.
func (p InvitedPool) Last() WorkInvitation { return p.Invitations[len(p.Invitations)-1] }

// InvitedPools returns the pools of a member's table, sorted by name. An expired invitation counts while the table has it.
func InvitedPools(table fsm.Table) (pools []InvitedPool) {
	byPool := map[string][]WorkInvitation{}
	for _, g := range table.Grants {
		if !g.IsForWorkers() || table.IsRevoked(g.Token) {
			continue
		}
		inv, _ := WorkInvitationOf(g.Site, g.Token, g.Scopes)
		inv.Expires = time.UnixMilli(g.ExpiresMS).UTC()
		if _, exists := table.Clusters[fsm.ClusterName(inv.Pool)]; exists {
			byPool[inv.Pool] = append(byPool[inv.Pool], inv)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byPool)) {
		slices.SortStableFunc(byPool[name], func(a, b WorkInvitation) int { return a.Expires.Compare(b.Expires) })
		pools = append(pools, InvitedPool{Name: name, Invitations: byPool[name]})
	}
	return pools
}

// minWorkerServers is how many members an invitation for workers names, if the network has that many.
const minWorkerServers = 3

// ChooseWorkerServers returns the URLs in an invitation for workers: those of all voters, even stopped ones. A site learns
// the members once, but each new worker knows only its invitation. Running members make up for voters that are missing.
func ChooseWorkerServers(members []Member) (urls []string) {
	var others []Member
	add := func(m Member) {
		if url := m.SiteURLs()[0]; !slices.Contains(urls, url) {
			urls = append(urls, url)
		}
	}
	voters := 0
	for _, m := range members {
		switch {
		case m.HTTP == "":
		case m.Role == RoleVoter || m.Role == RoleLeader:
			voters++
			add(m)
		case m.State == "alive" && m.Raft != "":
			others = append(others, m)
		}
	}
	for _, m := range others[:min(len(others), max(0, minWorkerServers-voters))] {
		add(m)
	}
	return urls
}

// SiteURLs returns the URLs at which a site may reach the member. The first is the preferred one.
func (m Member) SiteURLs() []string { return append(slices.Clone(m.SiteAddresses), "https://"+m.HTTP) }

// HasURL reports whether a server of an invitation is an address of the member.
func (m Member) HasURL(server string) bool {
	return slices.ContainsFunc(m.SiteURLs(), func(url string) bool { return strings.EqualFold(url, server) })
}

// ResultsModeRisk returns why a cluster that gets the results of workers should have the mode one, or "" if its mode suits them.
func ResultsModeRisk(name string, mode fsm.Mode, inboxes int) string {
	if inboxes < 2 || mode == fsm.ModeOne || mode == fsm.ModeKey {
		return ""
	}
	return fmt.Sprintf("each result goes to all %d inboxes of the cluster %s; while one of them is down, no job ends, "+
		"and a worker that is replaced repeats its jobs", inboxes, name)
}
