package httpapi

import (
	"context"
	"hash/crc32"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"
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
	// SendOptions maps clusters to the settings of their outboxes: ordered, rate or send_window.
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

// InviteSite creates the invitation for a new site or for workers. It returns ErrConflict if the name is in use.
func (c *Client) InviteSite(ctx context.Context, r InvitationRequest) (SiteInvitation, error) {
	return post[SiteInvitation](ctx, c, "/v1/invitations", r)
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

// NewInvitingLoginLink is like [Client.NewLoginLink], but the link's session may also invite sites. It needs a
// token with the scope admin.
func (c *Client) NewInvitingLoginLink(ctx context.Context) (LoginLink, error) {
	var out LoginLink
	return out, c.call(ctx, http.MethodPost, "/v1/login-links?invite", nil, &out, 0)
}
