// Package httpapi is the admin API of a node, its client, and what every HTTP port
// of a node has: the listener with its limits, and the problem document. How files
// travel is the package transfer, and the page for people the package page.
//
// The types to begin with are Client, which asks a node and tells it what to do;
// Node and Network, what a node has to be able to do for that; Clusters, the
// table as it travels; and Problem, the one form of every refusal.
//
// # Following the table
//
//	GET /v1/clusters?index=41&wait=60s HTTP/1.1
//	Accept-Encoding: gzip
//
//	200 OK
//	Relay-Index: 42
//
//	{"index":42,"clusters":{"cluster1":{"mode":"all","collectors":[…]}}}
//
// The answer comes when there is an index above the one asked for, or after the
// wait. Clusters.Table is the way back into a table, and trusts nothing.
//
// # What it does not do
//
// The package knows no directory, no rule of routing and no raft: whatever it
// needs from the rest of the node it declares as an interface, which the package
// node implements. It does not look for the leader either: Forward marks a request that a node passes on, and
// Forwarded tells the one that gets it.
package httpapi
