// Package tables serves the table of collectors to the nodes and programs that follow it.
//
// Every request is one poll for a view: the part of the table that the caller may see. A view's tag is a
// digest of its contents. All polls share one snapshot of the table, so a poll's cost depends on its view.
// The routes of a [Server] differ only in when the poll ends:
//
//	GET /v1/clusters?index&wait    at a higher index or other absent collectors; always sends the view
//	POST /v1/watch?tag&wait        when the view has another tag; otherwise responds 204
//
// With ?site, the view omits the collectors that the site cannot send to, the tag ignores the index, and
// a watch sends only the difference from the site's view. A watch also carries the heartbeats and the
// report of a client node. With ?report and without Accept-Encoding, it accepts gzip, as RFC 9110 permits.
//
// The package does not change the table, apart from passing on these heartbeats.
package tables
