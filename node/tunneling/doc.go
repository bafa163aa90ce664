// Package tunneling chooses how a node's connections travel: directly, through a proxy or through a
// tunnel. It also reports the collectors that senders cannot reach.
//
// On a member, [Tunnels] holds the gateway. On a client node with network.tunnel, it holds the site's
// tunnels and serves the admin API to members. On any other client node, it asks a server whether the
// node's collectors are reachable. Package httpapi/tunnel has the protocol and its design.
package tunneling
