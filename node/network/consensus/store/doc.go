// Package store persists the raft log, term and vote, and monitors the disk that holds them.
// Without it, raft would remain leader while its writes hang, and would continue to write after a
// failed write.
//
// A [Disk] performs the writes; [Open] returns one that uses bbolt. A [Store] wraps a Disk for
// raft. It withdraws the node from raft while a write hangs, and permanently after a write fails.
package store
