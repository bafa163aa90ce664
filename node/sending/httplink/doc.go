// Package httplink implements [link.Link] over HTTP, using the requests of package transfer.
//
// A [Pool] owns the connections and opens links. Each link finds out whether its collector is a
// bucket-relay node or bucket-relay for Node.js, and which requests and file names it accepts. The
// package does not encode requests, set timeouts or retry.
package httplink
