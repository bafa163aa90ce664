// Package network connects a node to its network. It provides the table, which lists the collectors
// of each cluster, and registers the node's own collectors.
//
// The configuration selects one of three kinds of [Network]. A member replicates the table with
// raft (package consensus) and discovers other members by gossip (package membership). A client
// follows members over HTTP. A static network reads the table from a file. In each case the node
// reads [Network.Table] and implements [Host] to open collectors.
//
// Each collector has a registrar, which registers its id, obtains a port, and registers again
// whenever the table lacks the collector. The ids, the ports and the last table are stored in the
// data directory.
//
// follow.go polls other nodes for the table. A client node reaches its servers through package site,
// and a member records the sites in package fleet.
//
// Only a running member has a [Member], which [Network.Member] returns. member.go opens raft and gossip,
// member_loops.go propagates their state, leader.go forwards writes to the leader, admit.go checks
// registrations, and api.go and health.go implement the admin API.
//
// handover.go passes a collector to its successor, and faults.go finds conditions that need an
// operator. census.go finds the absent members, and absence.go and quorum.go give all advice about them.
// legacy.go serves the collectors of bucket-relay for Node.js, which comments call legacy collectors.
//
// The package does not access spools or send files. Tokens and grants are in package access, the routes
// for sites in package fleet, and the names of nodes and collectors in package naming.
package network
