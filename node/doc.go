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
// Members and clients register their collectors in the table. The node keeps its state in its data
// directory (package datadir). The constants of that package name the files.
//
// This package only constructs, starts, reloads and closes the parts; DESIGN.md has their
// order. It contains no file formats or rules of the replicated state. Each part supplies its own handlers
// for the admin API, and admin.go combines them.
//
// # Terms
//
// The network flag is the empty file .relay/in-network in an outbox or inbox. It shows that this member has had a
// network with other nodes, even after its data directory is lost.
//
// The permit is an empty file that init leaves in the data directory. It lets the member form a new network.
//
// # Stability
//
// These names keep working, unless an upgrade step in the changelog says why not:
//
//   - [Load] and [Open]
//   - [Node] with its methods Addr, Close, Failed, Gone, Spools and Status
//   - [Overrides], [Problems] and [Problem]
//   - [Config] with its fields File, Name, DataDir, HTTP and Warnings. Pass it from Load to Open unchanged.
//
// Structs may gain fields, so use field names in literals, and do not compare structs with ==. The rest of this
// package, and all packages below it, may change in any release.
package node
