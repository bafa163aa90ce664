// Package legacy serves the endpoints of the network server of bucket-relay for Node.js.
//
// The Node.js collector calls /register at startup and as its heartbeat, and /remove when it exits. The
// Node.js uploader polls /clusters. Both read the JSON body and ignore all headers, so [Reject] replaces
// problem documents with responses that they understand.
//
// Package httpapi has the formats and the client for these endpoints.
package legacy
