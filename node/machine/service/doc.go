// Package service runs the node, each, fetch and work as services of the operating system.
//
// A [Manager] starts, stops and inspects them. No other package runs systemctl. The service's sandbox hides some
// directories and makes most others read-only, whatever their permissions are. A [Unit] reports how the service sees the
// file system, and [Settings] are the drop-in that adapts the packaged unit to a node. On Linux, the only files that the
// package writes are the temporary drop-ins of [Manager.OmitUnreachable], and its record of the bind mounts.
//
// On Windows no package installs the service, so [Manager.Enable] does, and [Run] is the service's side. The service
// runs only the node, as LocalSystem and without a sandbox. [Paths] returns its places:
//
//	%ProgramFiles%\bucket-relay\bucket-relay.exe   a copy of the program
//	%ProgramData%\bucket-relay                     closed to ordinary users
//	    relay.yaml, token, data\                   the configuration, the token and the data directory
//	    relay.log, relay.log.1                     the log, with the reports of crashes
//	C:\relay\out, in                               the default outboxes and inboxes, in which all users may change files
package service
