// Package sending is the sending role of a node. It keeps the configured outboxes open and runs one
// uploader for each.
//
// [Outboxes] is the entry point. It opens and closes outboxes, applies reloads, and serves the admin API's routes for
// queue changes and resends. [Outboxes.Statuses] reports the state as values, which package status converts to JSON.
// Its [Router] gives the uploaders the table, the rules and the pauses. Its [Flusher] empties the outboxes before a stop.
// Its [Results] connect the outboxes to the jobs of the node's inboxes.
//
// # Directories
//
// Each directory that is or was an outbox has one value of type outboxDir, which is in one state:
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
//
// # Terms
//
// A role is an open outbox together with the goroutines and connections that empty it.
//
// The spool id is the UUID in an outbox's .relay. It identifies the directory wherever the directory is moved.
//
// A former directory was an outbox until another directory took its path. Any other directory is current.
//
// A record is what the node stores about a directory for its next start (records.go). A view is the part of an
// outboxDir that other goroutines may copy.
//
// Leftovers are the unsent files in a closed or orphaned directory.
//
// Stray files were written to the path of an outbox while its disk was not mounted. The mount hides them.
//
// A managed outbox follows from a site's right to send to a cluster, and is not in the configuration file.
//
// A held outbox leaves its files unclaimed, because the table may still lack some of their recipients.
package sending
