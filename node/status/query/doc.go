// Package query asks all nodes of a network and merges their responses, for `trace`, `history`,
// `spools --all`, `health` and the web page.
//
// An [Overview] serves `trace`, `spools --all` and the web page, and finds the node for a request
// that names another node. A member queries the other members concurrently. A client node queries
// one of its servers, which queries the rest. A node that does not respond is listed with the reason,
// and never fails the request.
//
// The web page and GET /v1/problems?all share [Overview.Survey], which waits up to four seconds for a member that
// hangs. GET /v1/health never uses it: load balancers poll that route, and each member forwards it to the leader.
// The command `health` requests both.
//
// A [HistoryReader] turns one node's history into pages, and a [History] merges the pages of all nodes
// by time. The sender and the collector both record a delivery, and the merge yields the earlier record.
// Either node is therefore enough to prove a delivery, even if the other has lost its disk. Nodes
// exchange pages and not streams. A merge may leave one node's records unread for a long time, which
// would block a stream, and each page has an ordinary timeout.
//
// Only the sender of a retained file records its outcome. The sender adds the outcome to its record of the
// delivery, and the merge copies it to the collector's record. A history that selects an outcome therefore
// queries sites as senders.
//
// The trace of a file with several collectors has a summary from its sender. If that file goes to several
// sites, none of them is queried. Neither is a site for a history that selects a receiver. Histories store
// ids, so the names of collectors and receivers are added when a query is answered.
//
// [History.Members] gives package expect the pages of each member, unmerged.
//
// Packages status and trace answer for this node alone.
package query
