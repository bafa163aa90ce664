// Package service runs the node, each and fetch as services of the operating system.
//
// A [Manager] starts, stops and inspects them. No other package runs systemctl. The service's sandbox hides some
// directories and makes most others read-only, whatever their permissions are. A [Unit] reports how the service sees the
// file system, and [Settings] are the drop-in that adapts the packaged unit to a node.
//
// The only files that the package writes are the temporary drop-ins of [Manager.OmitUnreachable].
package service
