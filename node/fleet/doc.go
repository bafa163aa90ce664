// Package fleet tracks the client nodes of a network, which the manual calls sites, without raft.
//
// On a site, a [Reporter] decides which polls carry a report. On a member, a [Book] records the
// contacts, the reports and the heartbeats of the sites' collectors, and lists the sites with their
// names and conditions. [Book.ShareLoop] sends the changes to other members, so that each of them knows
// all sites. [Book.SaveLoop] keeps the records in <data_dir>/sites.json:
//
//	{"version":1,"network_id":"…","sites":[{"node_id":"…","contact":"…","claim":{…},"report":{…}}]}
//
// The package does not authenticate sites and does not change the table. Package network connects it to
// the polls, to gossip and to raft.
package fleet
