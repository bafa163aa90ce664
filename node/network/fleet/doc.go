// Package fleet holds a member's records of the client nodes, which the manual calls sites, and its gateway
// to them. Package site is its counterpart on a client node.
//
// A [Book] records the contacts, the reports and the heartbeats of the sites' collectors without raft, and
// lists the sites with their names and conditions. A [Tracker] feeds the book, sends its changes to the other
// members, and keeps the records in <data_dir>/sites.json:
//
//	{"version":1,"network_id":"…","sites":[{"node_id":"…","contact":"…","claim":{…},"report":{…}}],"bindings":{…}}
//
// A [Gateway] holds the tunnels of sites; package httpapi/dial/tunnel has the protocol.
//
// An [Admin] serves the routes that list, change, revoke, replace, adopt and remove sites. [Orphans] finds the sites
// that wait for an adoption. Like the Tracker, both exist only on a running member.
//
// The package does not authenticate sites. It changes their tokens and grants through package access.
//
// # Terms
//
// A site is a name, and a device is one machine with that name; a replaced site has had several devices. A run is one
// process of a device, from its start to its end. A clone is a machine with a copy of another device's data directory.
//
// An orphan is a site with a valid token that the network has no record of, or that belongs to another network. To adopt
// it is to create the missing records. A revocation or a change of rights is lost if a site proves or reports it, but
// the table lacks it, as after a restore.
//
// To carry a site is to approve its move to a new network key. The distributor is the member through which the members
// exchange their records of sites, usually the leader.
package fleet
