// Package dial opens and supervises the TCP connections to collectors and to the admin API of other
// nodes. Its timeouts measure a lack of progress and grow with the round trip, so the same settings
// work on a LAN and on a satellite link.
//
// A [Dialer] opens a [Conn]. [Accepted] adapts the server's end of a connection. [Machine.Measured] says
// whether an address is near or distant. A Conn fails by itself if its data is not acknowledged, and a
// [StallTimer] limits every wait for a response. [Cause] shortens a network error for an operator, and
// [Is] tests its error number on every system.
//
// The package implements neither HTTP nor TLS. Raft and gossip have their own transports, which share only the
// machine's [Stack]. [Enclosed] marks a tunnel that relies on the TLS connection around it.
//
// Subpackage proxy connects through an HTTP proxy, and tunnel carries the connections of sites that only dial out.
package dial
