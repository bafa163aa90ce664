// Package admin is the server of a node's admin API. It holds the route table, checks every request
// against it, and turns errors into problem documents.
//
// The package implements no operation. The part of a node that owns an operation supplies its [Handler]:
//
//	func (o *Outboxes) Handlers() admin.Handlers {
//		return admin.Handlers{"POST /v1/pause": o.servePause}
//	}
//
// [New] combines the [Handlers] of all parts. It accepts a handler only for a [Route] of the table in
// routes.go, and runs it only after the host, the origin and the route's right have been checked. The
// handler gets a [Request], which parses strictly and checks further rights.
//
// Package httpapi has the wire types and the client.
//
// Subpackage tables serves the table of collectors, login has the sessions of the web page, metrics exports to
// Prometheus, and legacy has the endpoints of bucket-relay for Node.js.
package admin
