// Package network is a node's part in its network: who collects for which cluster, and how the
// node's own collectors get to be known.
//
// A [Network] is one of three, as the configuration says. A member agrees with others by raft,
// in the package consensus, and hears of them by gossip, in the package membership; a client
// follows members over HTTP; in a static network a file says it all. Either way the node asks
// for the [Network.Table], and is asked, as the [Host], to open collectors.
//
// Each collector has a registrar, which has the network give it id and port and repeats that
// whenever the table lacks it. What was given, and the last table, lie in the data directory.
//
// A member's way: member.go opens it, member_loops.go carries what raft and gossip say,
// leader.go brings changes to whoever leads, api.go and report.go answer the admin API.
//
// handover.go passes a collector to its successor, legacy.go serves the Node.js collector, and
// faults.go finds conditions that need an operator.
//
// The package touches no spool and sends no files.
package network
