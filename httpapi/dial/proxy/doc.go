// Package proxy connects through an HTTP proxy with the CONNECT method (RFC 9110 9.3.6).
//
// [Route] converts the setting network.proxy to a [dial.Route]. The proxy only copies bytes, so TLS
// runs from end to end. A proxy that intercepts TLS is not supported.
package proxy
