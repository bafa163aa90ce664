// Package httpapi implements a node's admin API, its client, and the parts that all HTTP ports
// share: the listener with its limits, and problem documents. Package transfer delivers files, and
// package page serves the web page.
//
// [Client] queries and controls a node. [Node] and [Network] are the interfaces that a node
// implements to serve the API. [Clusters] is the wire format of the table, and [Problem] is the
// format of error responses. The wire types that report a status convert to and from
// spool.Condition with SetCondition and Condition.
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
// The node responds when the table's index exceeds the requested index, or when the wait expires.
// [Clusters.Table] validates the response and converts it back to a table.
//
// # What it does not do
//
// The package does not deal with directories, routing rules or raft. It declares what it needs as
// interfaces, which package node implements. It does not locate the leader either: [Forward] marks
// a request that a node forwards, and [Forwarded] lets the recipient detect that.
package httpapi
