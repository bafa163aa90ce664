// Package generation keeps the raft logs of one network apart.
//
// A restore, a recovery or an adoption discards the network's log, and starts a new generation. Members of different
// generations never replicate to each other, and sites follow the newest generation. A member that meets a newer
// generation is superseded: it leaves raft and gossip, passes on its revocations, and waits until an operator
// instructs it to rejoin.
//
//	current ──meets a newer generation──▶ superseded ──Rejoin──▶ rejoining ──gets the table──▶ current
//	                                         ▲    │                  │
//	                                         │    └─ `recover` starts a still newer generation
//	                                         └───────meets a newer generation
//
// A [State] holds a member's position in that diagram, which node.json stores. A [Watcher] asks absent members for their
// generation, reports the conditions, and performs the steps. [SiteClaims] notices a newer generation that only sites
// have seen.
//
// The package does not start generations; see consensus.NewGeneration.
package generation
