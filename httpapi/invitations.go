package httpapi

import (
	"fmt"
	"hash/crc32"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// InvitationRequest is the body of POST /v1/invitations.
type InvitationRequest struct {
	Name    string   `json:"name"`              // of the new site; no site or member may have it
	Send    []string `json:"send,omitempty"`    // clusters that get an outbox
	Collect []string `json:"collect,omitempty"` // clusters that get an inbox
	// Work invites any number of workers that take their jobs from this cluster, which is created if needed. Send may
	// name one cluster for their results. Work excludes Collect, Replace and all options.
	Work string `json:"work,omitempty"`
	// Valid is the time after which the invitation and its token end. Without it, a site's token renews itself, and an
	// invitation for workers ends after 365 days.
	Valid string `json:"valid,omitempty" example:"720h"`
	// SendOptions maps clusters to the settings of their outboxes: ordered, rate, send_window or keep.
	SendOptions map[string]map[string]string `json:"send_options,omitempty"`
	// Options maps clusters in Collect to the options of their inboxes: by-sender, processed, replace, results or worker.
	Options map[string][]string `json:"options,omitempty"`
	// Servers has the addresses at which the site reaches members: host, host:port or https URL. The default
	// is the advertised addresses of two members, or of all voters for workers.
	Servers []string `json:"servers,omitempty"`
	DryRun  bool     `json:"dry_run,omitempty"` // check the request without creating a token
	// Replace invites the next device of the existing site Name, with its current rights, and revokes its other tokens.
	Replace bool `json:"replace,omitempty"`
}

// SiteInvitation is the response to POST /v1/invitations.
type SiteInvitation struct {
	// Invitation is the secret text for 'bucket-relay join' or 'bucket-relay work'. It cannot be retrieved later.
	// A dry run omits it.
	Invitation string   `json:"invitation,omitempty"`
	TokenID    string   `json:"token_id,omitempty"`
	Servers    []string `json:"servers"`            // https URLs
	Warnings   []string `json:"warnings,omitempty"` // what may keep the site from working
	// Expires is when the invitation ends. It is omitted if its token renews itself, and by a dry run.
	Expires time.Time `json:"expires,omitzero"`
	// Structures has the structure of the warnings.
	Structures Structures `json:"structures,omitempty"`
	// Replaces describes the device that a request with Replace locks out.
	Replaces *RevokedSite `json:"replaces,omitempty"`
}

// SiteServers is how many members a site connects to by default. Two tolerate the failure of either,
// and each further tunnel costs idle traffic.
const SiteServers = 2

// ChooseServers returns the URLs of up to n members, of which there must be at least one. The choice depends
// on the new node's name, which spreads a fleet over all members.
func ChooseServers(members []Member, name string, n int) (urls []string) {
	first := int(crc32.ChecksumIEEE([]byte(name)) % uint32(len(members)))
	for i := range min(n, len(members)) {
		urls = append(urls, "https://"+members[(first+i)%len(members)].HTTP)
	}
	return urls
}

// ServerURL converts a host, a host:port or an https URL without a path to the URL of a member. ok is false for
// any other address.
func ServerURL(address string) (_ string, ok bool) {
	text := address
	if !strings.Contains(text, "://") {
		text = "https://" + text
	}
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || strings.Contains(text, ",") || strings.TrimSuffix(text, "/") != "https://"+u.Host {
		return "", false
	}
	if u.Port() == "" && text != address {
		u.Host = net.JoinHostPort(u.Hostname(), DefaultPort)
	}
	return "https://" + u.Host, true
}

// WorkInvitation describes an invitation for workers, without its secret.
type WorkInvitation struct {
	Name, TokenID string
	Pool          string
	Results       string // the cluster for results; empty if there is none
	Expires       time.Time
	Made          time.Time // zero if it is unknown
}

// EndsSoon reports whether the invitation is within TokenWarning of its expiry, and in the last quarter of its lifetime.
func (inv WorkInvitation) EndsSoon(now time.Time) bool {
	left := inv.Expires.Sub(now)
	return left > 0 && left < min(TokenWarning, inv.Expires.Sub(inv.Made)/4)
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
	if member := inv.Member(); member != "" {
		return message.Format("on %s, repeat the command that has started the stage %s", member, inv.Pool)
	}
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
