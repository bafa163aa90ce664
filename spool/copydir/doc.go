// Package copydir sends the files of a directory that it only reads, each version once and whole. A [Copier] runs beside
// an outbox and fills its queues. [Survey] and [SkipExisting] serve the set-up commands, and a [Verification] compares the
// directory with the inboxes on request, beside the copier.
//
// # Steps
//
// Package intake finds the complete files, and [Source] reads them. Each new version of a file then takes four steps:
//
//	P1 append an entry for the version to the log, sync                scanner.go
//	P2 copy the file into stage/, sync                                 batch.go, staging.go, writer.go
//	P3 append the queues' new cursors and the staged name, sync        staging.go
//	P4 move the staged copy into its queues                            staging.go
//
// The outbox then delivers the copy like any other file. Consecutive entries take P2 to P4 as a batch, and share their syncs.
//
// Each queue has cursors in the log, which advance only while the queue has buffer space. The backlog therefore stays in the
// copied directory.
//
// After P3, a missing staged file was queued. A file that is still staged after a crash, or that P2 cannot read, is owed to
// its queues: their cursors have passed it without a copy. When it is next found complete, it gets another entry for only
// those queues.
//
// Two kinds of copy are complete after P2, but are withheld from their queues for a time (withheld.go). One is a marker,
// which is a file that matches the setting send_last (markers.go). The other is a file that keeps changing (changing.go).
//
// For some large files, P2 stages only a loan. The queue then sends the original, and the copy follows only if it is needed
// (lender.go).
//
// A file that an inbox may already have is compared with that inbox before P2 (takeover.go). That includes a refill, which
// sends all current files to an inbox that replaces files and lacks them.
//
// To read the code, start at Copier.step, which is one turn of the copier's loop; parts.go connects the types that it calls.
// DESIGN.md explains the decisions.
//
// # Terms
//
// A target is the queue of one inbox, or the unassigned queue of a cluster, whose files any of its inboxes may take.
//
// The ledger is the log with its state in memory. Messages call the log "the record of copied files". An entry says that a
// version of a file is due, and its seq is its position in the log. A record describes the latest version of a name. Its
// stamp is a hash of the file's size and times, and its [ledger.State] says whether the version was copied, and if not, why.
//
// A feed is the cursor of one target in one lane. A lane is a class of entries that must not wait behind the other classes,
// such as large files. A feed is settled up to a cursor at which the target's queue was empty.
//
// A pass is one listing of the whole directory by the finder of package intake.
//
// # On disk
//
//	<outbox>/.copy/
//	  discards/  <size>.<hash of the name>, flag files: a dropped copy that the log may not show yet
//	  large.*    the copy of a large file that is being read
//	  lock
//	  log        the entries, records and feeds
//	  mount      the copied directory and its mount point, separated by a NUL
//	  mounts     the copied directory and the mount points below it, separated by NULs
//	  needs-log  a flag file; if it exists, a missing log is lost
//	  first      overrides needs-log once; the outboxes that this one replaces, separated by NULs; see NewPath
//	  moved-from the outbox that is moving here, because the copied directory has a new path
//	  origin     the copied directory and where it was stored when it last had files, separated by a NUL
//	  stage/     <batch>.<seq>.<hash of the name>
//	  tallies    JSON: what each inbox has confirmed; see storedTallies
//	  withheld/  copies that are not queued yet; see withheld.go
//
// Package ledger describes the lines of the log.
package copydir
