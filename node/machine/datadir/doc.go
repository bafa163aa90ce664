// Package datadir manages a node's data directory: its lock, the node's identity, and atomic file
// replacement, after which a crash leaves either the old or the new content.
//
// Call [Lock] first. Then call [OpenIdentity], and use the returned [Keeper] while the node runs.
// A [Reset] replaces the node with a new one, and keeps the previous state.
// [Forget] gives a new identity to a node that has left its network. An [Index] is a small file of
// records, such as those about collectors or directories. The constants name the files in the data
// directory. deploy/manual/reference/on-disk.md lists the secrets and the subdirectories for operators.
//
// A full or hung disk must not stop deliveries. A [File] limits how long a caller waits for a write,
// readers of a Keeper or an Index never wait for the disk, and the [Backlog] retries the writes that
// the node can continue without.
package datadir
