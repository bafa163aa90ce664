// Package transfer delivers files from one node to another over HTTP. [Client] sends them, and
// [Collector] receives them and passes them to an [Inbox]. Both ends of the protocol are in this
// package, so that each header and body has exactly one encoder and one parser.
//
// A Client only makes requests. Uploaders use it through [link.Link], which chooses the requests that
// a collector supports.
//
// # A delivery
//
//	PUT /<escaped name> HTTP/1.1
//	Content-Length: 1024
//	Idempotency-Key: "3f0c…e1.00c0ffee00c0ffee.2a"
//	Repr-Digest: sha-256=:<base64>:
//	Relay-Mtime: 2026-07-01T12:00:00.000000000Z
//	Relay-Cluster: cluster1
//	Relay-Hops: n1, n2
//	Relay-Settled: 00c0ffee00c0ffee=28
//	Relay-To: 8d1f…20/c1
//
//	201 Created    {"id":…,"name":…,"published_as":…,"size":…,"sha256":…,"collector":…,"durability":"group"}
//	200 OK         the same receipt, if the id was delivered before
//	4xx and 5xx    a problem document (RFC 9457) with a stable code
//
// All of these headers are optional. A plain PUT is also a durable delivery, but at-least-once. A
// large file may be sent with chunked encoding: Upload-Length then gives its size,
// "Relay-Digest-Follows: ?1" is set, and Repr-Digest is a trailer. Relay-To may appear on any
// request to a collector and names the intended network and collector.
package transfer
