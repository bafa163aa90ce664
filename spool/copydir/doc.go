// Package copydir sends the files of a directory that it only reads, each version once and whole. A [Copier] runs beside
// an outbox and fills its queues. [Survey] and [SkipExisting] serve the set-up commands.
//
// Package intake finds the complete files, and [Source] reads them. Each new version becomes an entry of a log. Each
// target has cursors in the log, which advance while the target has buffer space. The backlog therefore stays in the
// copied directory. DESIGN.md follows one file; to read the code, start at Copier.step, and see parts.go for the parts.
//
// # Terms
//
// A target is the queue of one inbox, or the unassigned queue of a cluster, whose files any of its inboxes may take.
//
// An entry says that a version of a file is due, and its seq is its position in the log. A record describes the latest
// version of a name. The ledger is the log with its state in memory, and package ledger implements it. Messages call the
// log "the record of copied files".
//
// A lane is a class of entries that must not wait behind the other classes, such as large files. A feed is the cursor of
// one target in one lane. A feed is settled up to a cursor at which the target's queue was empty.
//
// A hold is the reason why a feed waits for space: a full buffer, busy workers or the disk.
//
// A pass is one listing of the whole directory by the finder. A step is one turn of the copier's loop. A batch is the
// consecutive entries whose copies share their syncs.
//
// A stamp is a hash of a file's size and times. A read is torn if the file changes during the read. An original is
// damaged if it has the stamp of its record, but another digest. A version is unsettled if it is taken while its file keeps
// changing.
//
// A version is owed to a target whose feed has passed it without a copy. It is skipped if the operator chose at set-up not
// to send it, missed if it was deleted before it was copied, and discarded if its copy left the outbox without a receipt.
//
// A marker is a file that matches the setting send_last. A withheld copy is complete but not queued yet, because it is a
// marker or because its file keeps changing.
//
// A refill sends all current files to an inbox that replaces files and lacks them. In a takeover, an inquiry asks a target
// which files it already has, and yields a verdict for each file. A fresh target has no such files. A version is doubted
// if an inbox may have it although no record shows that. A tombstone is what a tree keeps of a forgotten file.
//
// A directory is unwritable if an inbox cannot write to it. The dead letters name it, and further files for it become owed.
//
// A [Verification] compares the directory with its targets on request, beside the copier. Each of its rounds walks the
// directory, and reads the files in groups.
//
// # Steps
//
//	P1 append an entry for each new version, sync                      scanner.go
//	P2 copy the next files of some feeds into stage/, sync             batch.go, staging.go
//	P3 append the feeds' new cursors and the staged names, sync
//	P4 move the staged files into their queues
//
// After P3, a missing staged file was queued. A file that is still staged after a crash, or that P2 cannot read, is owed
// to its targets. When it is next found complete, it gets another entry for only those targets.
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
