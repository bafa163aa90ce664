// Package tunnel carries connections to and from sites, which are client nodes that only dial out.
//
// A [Site] keeps a parked connection to each of its servers. The [Gateway] of a member holds these
// connections, and joins one of them to a caller that asks for a collector of the site. A [Dialer] is
// such a caller. [Endpoints] passes a connection to the listener of a collector or of the admin API.
// The caller and the collector then run their own TLS handshake, so a gateway sees no file that is meant for another
// node. They omit that handshake if the collector is the gateway's own.
//
// # Protocol
//
// Both requests have the header "Upgrade: bucket-relay-tunnel" and get the response 101.
//
//	GET /v1/tunnel?node=ID&every=1m&rtt=600ms    parks a connection
//	GET /v1/tunnel/{address}                     connects to the collector at that host:port
//
// A gateway rejects a forwarded request with the header Relay-Moved if another member has got the site's next
// connection. The first gateway repeats the request there, and passes on the header Relay-Waiting.
//
// A caller that has verified the gateway's certificate adds "Relay-Encryption: outer" to the second request. The
// gateway repeats the header in its response if it has the collector, has verified the caller's certificate, and the
// request was not forwarded. The tunnel is then enclosed.
//
// A parked connection carries these messages until the site has answered 'C':
//
//	site → gateway   'P'                         ping
//	gateway → site   'P'                         response to a ping
//	gateway → site   'C' waiting length name     connect to this collector, or to the admin API if the
//	                                             name is empty; "waiting" further callers need a connection
//	site → gateway   'Y' or 'N'                  connected, or no such collector
//
// A connected tunnel carries the caller's bytes unchanged. The other direction has frames: a length
// of two bytes, big-endian, and that many bytes. An empty frame reports that the caller's bytes are
// still arriving at the far end.
//
// # Terms
//
// A parked connection is an idle connection that a site has opened to a gateway, and that waits for a caller. A
// gateway keeps all of its parked connections in its lot, which has one bay for each site.
//
// The outer TLS connects a caller or a site to a gateway. The inner TLS connects the caller to the collector. An
// enclosed tunnel has no inner TLS, and each end identifies the other by the outer TLS.
//
// A listing is a gateway's copy of the list of the sites that have a tunnel to another member.
package tunnel
