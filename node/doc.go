// Package node assembles a node from its parts and runs it. It is the only package that knows all
// of the parts.
//
// [Load] reads the configuration (see package config), and [Open] starts a [Node] from it. A node
// runs collectors and uploaders. A collector is an inbox behind an HTTP endpoint (package
// receiving). An uploader sends the files of an outbox to collectors (package sending).
//
// The table lists the collectors of each cluster. A node obtains it in one of three ways:
//
//   - A member replicates it with raft (package consensus) and gossip (package membership).
//   - A client follows the members over HTTP.
//   - A node of a static network reads it from a file.
//
// Members and clients register their collectors in the table. The node keeps its state on disk:
//
//	<data_dir>/node.json             identity of the node and its network
//	<data_dir>/table.json            the last table
//	<data_dir>/collectors.json       ids and ports that the network assigned to collectors
//	<data_dir>/ledgers.json          the ledger that belongs to each inbox
//	<data_dir>/inboxes.json          the path at which each collector last had its inbox open
//	<data_dir>/directories.json      mount points of the node's directories
//	<data_dir>/pauses.json           paused queues
//	<data_dir>/former-outboxes.json  former outboxes that still hold files
//	<data_dir>/former-collectors.json  names of the collectors that have left the table
//	<data_dir>/listed-collectors.json  since when each collector in the table has been active
//	<data_dir>/node-names.json         names of the present and former nodes
//	<data_dir>/client.json           private key and certificate of a client node; secret
//	<data_dir>/token                 token for local commands, if a network key is set; secret
//	<data_dir>/history/              recent file events for trace
//	<data_dir>/raft/                 a member's raft log and snapshots
//	<data_dir>/lock                  excludes other processes
//
// This package only constructs, starts, reloads and closes the parts; DESIGN.md has their
// order. It contains no file formats or rules of the replicated state. Each part supplies its own handlers
// for the admin API, and admin.go combines them.
//
// # Stability
//
// These names keep working in every later release:
//
//   - [Load] and [Open]
//   - [Node] with its methods Addr, Close, Failed, Gone, Spools and Status
//   - [Overrides], [Problems] and [Problem]
//   - [Config] with its fields File, Name, DataDir, HTTP and Warnings. Pass it from Load to Open unchanged.
//
// Structs may gain fields, so use field names in literals, and do not compare structs with ==. The rest of this
// package, and all packages below it, may change in any release.
package node
