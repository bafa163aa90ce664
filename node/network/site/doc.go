// Package site holds the contact of a client node, which the manual calls a site, with its servers. The
// link may be slow and metered.
//
// A [Poller] waits for changes of the table. Its polls carry the [Heartbeats] of the node's collectors, and
// the reports that a [Reporter] selects. [Servers] sends all other requests, and [RetryPolicy] paces their
// retries. An [Outage] stops everything but the polls while no server is usable.
//
// [Tunnels] routes the node's connections to collectors. With network.tunnel, it keeps the tunnels open and
// serves the admin API to members. Otherwise it asks a server whether the node's collectors are reachable.
// Package httpapi/dial/tunnel has the protocol.
//
// The package does not store the table or register collectors; package network does. Package fleet is its
// counterpart on a member.
//
// # Terms
//
// A server is a member, or a legacy server, as a client node sees it. The [Roster] lists the addresses of the members
// that a site knows. A farewell is the last report of a site that does not expect to return.
package site
