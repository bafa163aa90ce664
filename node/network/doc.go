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
// The methods of Network are grouped by job:
//
//	network.go     opens and closes the node's member or client
//	table.go       reads and changes the table
//	servers.go     gives access to a client node's servers
//	others.go      lists the other nodes
//	generation.go  suspends a member of an older generation
//	status.go      reports conditions and problems
//	routes.go      serves the admin API, together with Member
//
// These parts of a Network have their own state:
//
//	tableStore  tablestore.go  holds and saves the table
//	Collectors  collectors.go  registers the node's collectors and reports on them
//	Departure   departure.go   leaves the network
//
// [Collectors] has these parts:
//
//	assignments     assignments.go    stores the id and port of each collector
//	registrarSet    registrar_set.go  starts and stops the loops of the registrars
//	memberRegistry  collectors.go     sends the requests of a member's registrars
//
// Only a running member has a [Member], which [Network.Member] returns:
//
//	member.go        opens, connects and closes raft and gossip
//	member_loops.go  propagates their state
//	leader.go        reads and writes through the leader
//	admit.go         checks registrations
//	api.go           makes the changes that an operator requests
//	health.go        lists the members and their health
//	faults.go        explains why the member has no working network
//
// These parts of a Member have their own state:
//
//	proposer          handover.go    commits commands, and passes a collector to its successor
//	absenceWatch      census.go      finds the absent members; absence.go gives all advice about them
//	heartbeatMonitor  heartbeats.go  finds the absent collectors
//	releaseWatch      releases.go    finds the nodes that are too old, by the rule of package release
//	legacyRegistry    legacy.go      serves legacy collectors, which are those of bucket-relay for Node.js
//	follower          follow.go      polls other nodes for the table; a client has one too
//
// A client node reaches its servers through package site, and a member records the sites in package fleet.
//
// The package does not access spools or send files. Tokens and grants are in package access, the routes
// for sites in package fleet, and the names of nodes and collectors in package naming.
//
// # Terms
//
// A collector is an inbox as the table lists it. It is external if a client node or bucket-relay for Node.js runs it.
// Its assignment is its id and port, which its node stores.
//
// A handover passes a collector to another node, its successor, without a table in which the collector is missing. A
// contender is a registration that was rejected because another node still owns the collector's id.
//
// A census is one member's view of the absent members at one moment. A survivor is a raft server that this member can
// still reach. A fault is a condition that only an operator can end.
package network
