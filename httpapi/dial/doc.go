// Package dial opens the TCP connections to collectors and to the admin API of other nodes.
//
// All such connections come from a [Dialer], so that name lookup, timeouts and keep-alives are
// implemented in one place. [Cause] shortens a network error for an operator.
//
// The package knows nothing of HTTP or TLS and imports only the standard library. Raft and gossip
// have their own transports.
package dial
