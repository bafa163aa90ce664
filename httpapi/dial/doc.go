// Package dial opens and supervises the TCP connections to collectors and to the admin API of other
// nodes. Its timeouts measure a lack of progress and grow with the round trip, so the same settings
// work on a LAN and on a satellite link.
//
// A [Dialer] opens a [Conn]. [Accepted] adapts the server's end of a connection. [Measured] returns
// what is known about the network path to an address, and [Cause] shortens a network error for an
// operator.
//
// The package knows nothing of HTTP or TLS. Raft and gossip have their own transports.
package dial
