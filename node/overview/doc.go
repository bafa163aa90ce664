// Package overview queries all nodes of a network and merges their responses.
//
// An [Overview] serves `trace`, `spools --all` and the web page, and finds the node for a request
// that names another node. A member queries the other members concurrently. A client node queries
// one of its servers, which queries the rest. A node that does not respond is listed with the reason,
// and never fails the request.
package overview
