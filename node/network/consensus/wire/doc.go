// Package wire carries raft requests between nodes and tracks which nodes respond.
//
// [Transport] implements raft.Transport. It dials and accepts all connections through a [Network].
// Each connection begins with a handshake that rejects requests meant for another node or network;
// the comment on the type handshake documents the format. A [Contact] summarizes the responses of
// another node.
//
// The package makes no decisions. It gets the leadership state from raft and addresses from gossip.
package wire
