// Package fsm defines the relay's shared types and its replicated state, which records the
// collectors of each cluster.
//
// A [Table] is an immutable view of every [Cluster] and its [Collector]s. A [Command] is one change
// to the state. Raft applies commands to an [FSM], and all other code reads a [View] of it.
// [ClusterName] and [CollectorID] are distinct string types so that they cannot be swapped. A
// [Mode] determines how a cluster's collectors share its files.
//
// The table also has a [Grant] with the rights of each site. Besides the table, the state has the
// catalogue, which is the list of the network's nodes (see [Node]), and a record of each [Token]. A
// level is a number for the set of commands that a release understands. See [Command.Level].
//
// The package uses no clock, randomness, files or goroutines, and its output never depends on map
// order. On every replica, the same commands produce the same state, and the same state encodes to
// the same bytes. Liveness, leadership and consensus are handled elsewhere.
//
// # Terms
//
// A collector is an inbox as the table lists it. It is external if no member runs it, and a [Beat] then records its last
// heartbeat. The table index is the raft index of the last command that changed the table.
//
// # Log entry
//
// A command in the raft log has this layout. Numbers are big-endian.
//
//	 0        1         2                 6
//	┌────────┬─────────┬─────────────────┬──────────────────────────────────────┐
//	│ kind   │ version │ CRC-32C of all  │ {"req_id":…,"time_ms":…,"actor":…,   │
//	│ 1 byte │ 1       │ the other bytes │  "body":{…}}       JSON, ≤ 1 MiB     │
//	└────────┴─────────┴─────────────────┴──────────────────────────────────────┘
//
// The kind selects the body type. An unknown kind, version or field, trailing data or a wrong
// checksum results in [ErrUnknownCommand]. The replica then stops, because other replicas may have
// applied the command. A new field or meaning therefore requires a new feature level, and may be
// proposed only when all raft servers support that level. See [Command.Level].
//
// # Snapshot
//
//	"BRSNAP" 0x01                        magic, version of the format
//	┌──────┬──────────────┬───────────┐
//	│ type │ length       │ JSON      │  a record, ≤ 1 MiB; any number of them
//	│ 1    │ 4 big-endian │           │
//	└──────┴──────────────┴───────────┘
//	SHA-256 of all preceding bytes       32 bytes, the end of the file
//
// Records appear in this order, without duplicates:
//
//	  1 header     applied, network_id, table_index, …    exactly one
//	  2 cluster    name, mode, key, failover_after_ms     by name
//	  3 collector  id, cluster, node, address, port, …    by cluster and id
//	  4 node       id, name, http                         by id
//	  5 beat       id, last_ms, every_ms                  by id; one for each external collector
//	  6 request    req_id, outcome                        oldest first, at most 4096
//	  7 token      id, scopes, made_ms, expires_ms, …     by id; none before the first token
//	  8 grant      token, site, revision, scopes, …       by token; none before the first grant
//	255 end        number of the records before it        exactly one
//
// A snapshot is written from a frozen copy of the state while commands continue to be applied. It
// is restored atomically. [FSM.Hash] returns its trailing SHA-256.
//
// # Table on disk
//
// [EncodeTable] produces the copy of the table that a node stores so that it can start while all
// other nodes are down. It is one line of JSON, {"version":1,"sha256":"…","table":{…}}. The digest
// covers the exact bytes of the "table" value.
//
// # Stability
//
// The Go API of this package may change in any release, except for the types that the client in package
// httpapi exposes.
package fsm
