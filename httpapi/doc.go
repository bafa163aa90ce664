// Package httpapi is the client of a node's admin API, and defines the API's wire types and errors.
//
// [Client] queries and controls a node. [Clusters] is the wire format of the table, and [Problem] is the
// format of error responses. The wire types that report a status convert to and from spool.Condition with
// SetCondition and Condition.
//
// Subpackage admin is the server of this API, transfer delivers files, and page is the web page. Subpackages dial
// and listen open and accept the connections, and apitest supports tests.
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
// The package does not deal with directories, routing rules or raft. It does not locate the leader either:
// [Forward] marks a request that a node forwards, and [Forwarded] lets the recipient detect that.
//
// # Stability
//
// A program that uses the client keeps working, unless an upgrade step in the changelog says why not. The client
// consists of:
//
//   - [Client] with all its methods, [NewClient], [NewTokenClient], [NewClientWith] and [NewPeerClient]
//   - the options [WithResponseTime] and [WithResponseTimeout]
//   - [Problem], and the variables whose names begin with Err
//   - the types that these reach through parameters, results and exported fields, and [DeliveryTimesOf]
//   - the methods of those types in this package, unless a signature has one of its unstable types
//   - [DefaultPort], [AllSites], [AnyOutcome], [CodeNoProblem], and the constants whose names begin with
//     Expect, Kind, Managed, Outcome, Pause, Rights, Role, Source, Status, Step or Target
//
// Structs may gain fields, so use field names in literals, and do not compare structs with ==. The text of a
// reason, remedy or error may be reworded. The rest of this package serves the node and the commands. It may
// change in any release, as may all packages below this one.
package httpapi
