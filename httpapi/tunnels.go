package httpapi

import (
	"context"
	"errors"
	"net"
	"net/url"
	"strconv"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// ErrUnreachable is returned when a gateway cannot connect to a collector. Nothing was sent.
var ErrUnreachable = errors.New("the gateway cannot reach the collector")

// Tunnels is the response to GET /v1/tunnels: the sites that have a tunnel to one member.
type Tunnels struct {
	Version string `json:"version"` // changes with the list
	// Sites holds the sorted node ids. It is omitted if the request named the current version.
	Sites []string `json:"sites,omitempty"`
}

// Parked is the response to GET /v1/tunnels/{node}.
type Parked struct {
	Connections int `json:"connections"` // that the site has opened to the member, and that no caller has used
}

// Reach is the response to GET /v1/reach/{address}.
type Reach struct {
	Reachable bool `json:"reachable"` // the member has connected to the collector
}

// TunnelStatus is the state of a site's tunnel to one of its servers.
type TunnelStatus struct {
	Server    string `json:"server"` // URL
	Connected bool   `json:"connected"`
	Error     string `json:"error,omitempty"` // why the tunnel is not open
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

// Where returns the collector's host:port for display, or "tunnel" for a collector without a port.
func (m ClusterCollector) Where() string {
	if _, tunneled := fsm.TunnelNode(m.Address); tunneled {
		return "tunnel"
	}
	return net.JoinHostPort(m.Address, strconv.Itoa(m.Port))
}
