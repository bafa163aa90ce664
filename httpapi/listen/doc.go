// Package listen limits what a client can hold on an HTTP port of a node: connections, headers and time.
//
// [TCP] opens a [Listener] with [Limits], and [NewServer] returns the HTTP server for it. A body has no
// timeout, because a file may have any size. [PaceBody] requires a minimum rate instead.
//
// The package neither encrypts nor authorizes. Package dial adapts the deadlines to the link.
package listen
