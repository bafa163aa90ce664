// Package copydir sends the files of a directory that it only reads, each version once and whole. A [Copier] runs beside
// an outbox and fills its queues. [Survey] and [SkipExisting] serve the set-up commands.
//
// Package intake finds the complete files, and [Source] reads them. Each new version becomes an entry of a log. A target
// is the queue of one inbox, or a cluster whose inboxes share the files. A feed is a target's cursor in the log, and
// advances while the target has buffer space. The backlog therefore stays in the copied directory.
//
// # Steps
//
//	P1 append an entry for each new version, sync                      discover.go
//	P2 copy the next files of some feeds into stage/, sync             batch.go
//	P3 append the feeds' new cursors and the staged names, sync
//	P4 move the staged files into their queues
//
// After P3, a missing staged file was queued. A file that is still staged after a crash, or that P2 cannot read, is owed
// to its targets. When it is next found complete, it gets another entry for only those targets.
//
// # On disk
//
//	<outbox>/.copy/
//	  discards/  <size>.<hash of the name>, empty: a dropped copy that the log may not show yet
//	  large.*    the copy of a large file that is being read
//	  lock
//	  log        one transaction on each line: <CRC-32C> <JSON>; the first line is {"format":1}
//	  mount      the copied directory and its mount point, separated by a NUL
//	  mounts     the copied directory and the mount points below it, separated by NULs
//	  needs-log  empty; if it exists, a missing log is lost
//	  origin     the copied directory and where it was stored when it last had files, separated by a NUL
//	  stage/     <batch>.<seq>.<hash of the name>
//	  tallies    JSON: what each inbox has confirmed; see storedTallies
//	  withheld/  copies that are not queued yet; see withheld.go
//
// The type transaction defines the JSON. A later record or feed replaces the earlier one with its key.
package copydir
