package httpapi

import (
	"context"
	"net/http"
	"net/url"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// Sites lists the client nodes of the network.
func (c *Client) Sites(ctx context.Context) (SiteList, error) {
	return get[SiteList](ctx, c, pathSites)
}

// RemoveSite removes a retired site and its collectors, by name or node id. It returns ErrConflict
// for a site that is still in contact, unless force is set.
func (c *Client) RemoveSite(ctx context.Context, site string, force bool) error {
	path := pathSites + "/" + url.PathEscape(site)
	if force {
		path += "?force"
	}
	return c.change(ctx, http.MethodDelete, path, nil)
}

// InviteSite creates the invitation for a new site or for workers. It returns ErrConflict if the name is in use.
func (c *Client) InviteSite(ctx context.Context, r InvitationRequest) (SiteInvitation, error) {
	return post[SiteInvitation](ctx, c, "/v1/invitations", r)
}

// SetSites changes the rights of sites. It returns ErrNotFound if an element of Sites matches no site.
func (c *Client) SetSites(ctx context.Context, change SiteChange) (SitesChanged, error) {
	var out SitesChanged
	return out, c.call(ctx, http.MethodPost, pathSites+"/rights", change, &out, 0)
}

// PutGrants stores the rights of sites in the network. Only members may call it.
func (c *Client) PutGrants(ctx context.Context, grants []fsm.Grant) error {
	return c.change(ctx, http.MethodPost, "/v1/internal/grants", GrantList{grants})
}

// RevokeSites revokes all tokens of the matching sites. It returns ErrNotFound if a name or pattern matches
// no site, and ErrConflict if a site shares its token with a site that does not match. Both errors mean
// that nothing was changed.
func (c *Client) RevokeSites(ctx context.Context, r SiteRevocation) (RevokedSites, error) {
	return post[RevokedSites](ctx, c, pathSites+"/revoke", r)
}

// ReplaceSite creates the token for a site's new device, and revokes all other tokens of the site. The device
// takes over the site's collectors when it starts. It returns ErrNotFound for an unknown site.
func (c *Client) ReplaceSite(ctx context.Context, site string, r SiteReplacement) (ReplacedSite, error) {
	return post[ReplacedSite](ctx, c, pathSites+"/"+url.PathEscape(site)+"/replace", r)
}

// FirstDevice asks whether the calling site has had only the device with this node id.
func (c *Client) FirstDevice(ctx context.Context, node string) (FirstDevice, error) {
	return get[FirstDevice](ctx, c, "/v1/sites/"+url.PathEscape(node)+"/first")
}

// Inheritance returns the collectors of a cluster that the calling site may take over. A member of an older
// version returns ErrNotFound.
func (c *Client) Inheritance(ctx context.Context, cluster string) (Inheritance, error) {
	return get[Inheritance](ctx, c, "/v1/clusters/"+url.PathEscape(cluster)+"/inheritance")
}

// AdoptSites makes a member continue the network of a lost member, and records the tokens of the sites that have
// contacted it, and the lost changes of their rights. ErrConflict, ErrInvalid and ErrNotFound mean that nothing was
// changed. It is safe to repeat.
func (c *Client) AdoptSites(ctx context.Context, a SiteAdoption) (AdoptedSites, error) {
	return post[AdoptedSites](ctx, c, pathSites+"/adopt", a)
}

// LeaveSites removes the calling client node from the list of sites.
func (c *Client) LeaveSites(ctx context.Context, nodeID string) error {
	return c.change(ctx, http.MethodPost, pathSites+"/"+url.PathEscape(nodeID)+"/leave", nil)
}

// ShareSites sends records of sites to another member. Only members may call it.
func (c *Client) ShareSites(ctx context.Context, records []SiteRecord) error {
	return c.change(ctx, http.MethodPost, pathShareSites, SiteRecords{Sites: records})
}

// MemberName tests whether the node accepts a site of the given network, and returns the node's name.
func (c *Client) MemberName(ctx context.Context, site, networkID string) (string, error) {
	resp, err := c.exchange(ctx, clientRequest{method: http.MethodHead, path: Watch{Site: site, Network: networkID}.path()})
	if err != nil {
		return "", err
	}
	return resp.Header.Get(HeaderMember), nil
}

// ShareAddresses sends records of site_addresses to another member. Only members may call it.
func (c *Client) ShareAddresses(ctx context.Context, records []AddressRecord) error {
	return c.change(ctx, http.MethodPost, pathShareSites, SiteRecords{Sites: []SiteRecord{}, Addresses: records})
}

// Tunnels returns the sites that have a tunnel to the member. known is the version of an earlier
// response, or "".
func (c *Client) Tunnels(ctx context.Context, known string) (Tunnels, error) {
	return get[Tunnels](ctx, c, "/v1/tunnels?version="+url.QueryEscape(known))
}

// Parked counts the unused connections that a site has opened to the member by dialing via, a host:port.
func (c *Client) Parked(ctx context.Context, node, via string) (Parked, error) {
	return get[Parked](ctx, c, "/v1/tunnels/"+url.PathEscape(node)+"?via="+url.QueryEscape(via))
}

// Reach asks the member to connect to the collector of this client node at address, a host:port. It
// returns ErrConflict if the member's table does not list such a collector.
func (c *Client) Reach(ctx context.Context, address string) (Reach, error) {
	return get[Reach](ctx, c, "/v1/reach/"+url.PathEscape(address))
}
