// Package consensus runs raft on a node. It forms or joins a network, replicates the state of
// package fsm, and maintains the raft configuration.
//
// Every node opens one [Peer]. [Config] supplies its dependencies, including gossip and a function
// to query other nodes. [Status] and [Health] report its state. [Inspect] and [Recover] work on the
// directory of a stopped node.
//
// Package voters decides which nodes are in the configuration, package wire carries raft requests
// between nodes, and package store holds the raft log. These three import neither this package nor
// each other.
//
// The package relies on gossip for failure detection. It does not serve HTTP or forward commands to
// the leader. It writes only these files:
//
//	Config.Dir/
//	  raft.db      log, term and vote (raft-boltdb on bbolt, locked by the process)
//	  snapshots/   the last two snapshots (raft.FileSnapshotStore; contents in fsm's format)
//	  probe        one byte, written and synced to test the disk
//
// Leader-only work runs with a context that is canceled when the node loses leadership. The work of
// the next leadership does not start until the previous work has returned.
//
// # Terms
//
// The configuration is raft's list of servers. A server is a voter or a nonvoter; the manual calls
// a nonvoter a standby voter. A node withdraws from raft, by closing all its raft connections, while
// its disk hangs or is full.
package consensus
