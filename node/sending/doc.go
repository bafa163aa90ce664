// Package sending is the sending role of a node. It keeps the configured outboxes open and runs one
// uploader for each.
//
// [Outboxes] is the entry point. It opens and closes outboxes, applies reloads, and serves the admin API's routes for
// queue changes and resends. [Outboxes.Statuses] reports the state as values, which package status converts to JSON.
// Its [Router] gives the uploaders the table, the rules and the pauses. Its [Flusher] empties the outboxes before a stop.
//
// # Directories
//
// Each directory that is or was an outbox has one value of type directory, which is in one state:
//
//	         configured            opened          path unusable
//	closed ─────────────▶ pending ───────▶ open ◀───────────────▶ away
//	   ▲                     │              │                      │
//	   └─────────────────────┴──────────────┴──────────────────────┘
//	                 removed from the configuration
//
// An open or away outbox is pending again when the host of the service's sandbox unmounts it. When another directory
// takes its path, the outbox continues there, and the previous directory becomes a former outbox:
//
//	          stop or MaxFormer             outbox removed
//	draining ──────────────────▶ waiting ──────────────────▶ orphaned
//	         ◀──────────────────         ◀──────────────────
//	               opened                  outbox configured
//
// An open, away or draining directory has a role: its outbox, uploader and connections, and the copier of a copied
// directory (package copydir). The files of a closed or orphaned directory are only counted and reported. Stray files,
// which are underneath the mount of an outbox, belong to its record and do not change its state.
//
// If an outbox was replaced while it was not open, its previous directory is closed, provided that the node finds it.
//
// The node forgets a draining directory when it is empty, and a closed one when it is removed. A closed or former
// directory may get another use: as an inbox, as an archive, or as a part of a copied tree. It is then not drained, and
// is forgotten as soon as no files are queued in its .relay.
//
// Subpackage delivery decides what to send, and httplink connects it to the collectors. Package spool/outbox keeps the
// files on disk.
package sending
