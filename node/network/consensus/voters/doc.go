// Package voters decides which nodes are in the raft configuration. It does not import the raft
// library. Its inputs are the gossip [Members] and the raft [State]. Its outputs are server lists
// and [Action] values, which the caller executes.
//
// A [Bootstrapper] runs on each node that is not in a network and determines whether a network can
// be bootstrapped. After that, a [Loop] runs on the leader and reconciles the configuration and the
// node catalogue with gossip.
//
// The configuration is raft's list of servers, each a voter or a nonvoter. The catalogue is the
// replicated list of all members, including members that are not servers. A standby voter is a nonvoter
// that is kept ready for promotion. A node is replaced when it is
// dead and a new node, its successor, has taken its name.
package voters
