// Package backupcheck reports the changes of a network's only member that no backup has.
//
// [Describe] reduces a backup to one digest for each kind of state that a restore would set back. A [Monitor] keeps the
// description of the latest backup in backup.json, and compares it with the member's state. Digests are compared
// instead of raft indexes, because heartbeats, elections and restarts also advance the index.
//
// The package does not know where an archive is kept, or whether it still exists.
package backupcheck
