// Package outbox implements the sender's side of the spool. An outbox is an ordinary directory in
// which a service puts files. Below it is one queue for each collector that has pending files.
//
// A queue is a directory, so ls shows which files wait for which collector. [Outbox.Pick] claims
// complete files by moving them into the queues of their recipients. [Queue.Dequeue] dequeues files in
// order, and [Queue.Finish] removes them after delivery. Every other transition is a rename:
// fail-over, a new id for a modified file, dead-lettering and retry. There is no database that
// could disagree with the directories, and a change to the table cannot discard a queue.
//
//	<outbox>/
//	  <name>                              a file of the producer, not yet claimed
//	  <directory>/<name>                  likewise, with Subdirectories; .<directory>%<name> in a queue
//	  .relay/
//	    queues/
//	      <cluster>@<collector>/<id>.<name>    a file with one recipient
//	      <cluster>@<collector>/<id>.<name> -> ../../shared/<id>    a queue link
//	      <cluster>@<collector>/<id>.<name> -> lent …    a loan; see package loan
//	      <cluster>@/<id>.<name>               a file for any collector of the cluster
//	      <cluster>@<collector>/long~<hash>~…  an entry above 255 bytes; see [disk.WithLongNames]
//	    shared/<id>                       the body of a shared file
//	    shared/<id>.to                    the queues that a file is being copied to; see copies.go
//	    digests/<id>, <id>-<queue hash>   the seal of a waiting file, or the receipt of a retained one; see digest.go
//	    positions/                        the first ids of moved and resent files; see position.go
//	    first-ids/                        the ids that files had at a worker before `queue move`; see jobrecords.go
//	    jobs/, deletions/                 the failures of jobs, and what workers must delete; see jobrecords.go
//	    retries/                          the numbers of an operator's retries of jobs; see retries.go
//	    run-inboxes/                      the inbox that gets the results of a run; see runinboxes.go
//	    successors/                       the claims that make other files outdated; see successors.go
//	    retained/<queue>                  an upper bound of the ids of retained files; see retainedbound.go
//	    moved/<queue>                     the same for the files that version 0.12.0 may have moved between workers
//	    links/                            the witness; see relink.go
//	    dead/<queue>/<id>.<name>          a dead letter: a file or a queue link
//	    dead/<queue>/<id>-why.<name>      the reason, as JSON
//	    done/<id>.<name>                  the .done file of a file that is being claimed
//	    resend-<n>, resent/               copies of archived files, and their originals' paths; see resend.go
//	    reserve/                          space for the first claims on a full disk
//	    versions/                         copies of delivered files, as bases for patches; see package versions
//	    claimed/, old/                    claims of format version 1 that no rule routes; see convert.go
//	    ages                              how long files have waited, for Config.MaxAge; see age.go
//	    conflicts                         the versions that an inbox has not stored; see conflicts.go
//	    running-<boot id>, suspects       a flag file, and the files that a power cut may have damaged; see powercut.go
//	    has-loans                         a flag file; belongs to package loan
//	    in-network                        a flag file; belongs to package node
//	    node-name                         the node that last opened the outbox; belongs to package node
//	    origins                           when moved files were first claimed; see age.go
//	    lock, spool-id, epochs            the process lock, the outbox's UUID, the epochs of its runs
//	<archive>/
//	  <name>                              a delivered file; see archived.go
//	  .relay-order/                       the positions of the files; see position.go
//
// On Windows, a plus sign replaces each colon in the name of a queue.
//
// The package does not use the network and knows clusters only by name. All state that a restart
// needs is on disk. Memory holds only the first files of each queue, and the ids of its retained files.
// DESIGN.md explains why a queue is a directory, and what a crash leaves.
//
// # Terms
//
// To claim a file is to give it an id and to rename it into .relay, where its producer no longer sees it.
//
// A run lasts from one [Open] to the Close or the crash, and has a random epoch. An id is
// <epoch, 16 hex digits>.<seq, hex>, and its seq encodes the time of the claim; see ids.go. Prefixed with the UUID of
// the outbox, the id is the [spool.ID] that collectors see.
//
// The unassigned queue <cluster>@ has the unassigned files, which any collector of the cluster may take.
//
// A shared file is a file for several queues. Its body is the single copy of its content, in shared/.
//
// A queue link is the symbolic link in a queue that points to a body. The queue links of one file are hard links to
// one symbolic link, so their link count is the number of queues that still have the file. A queue link without a
// body is stale: either the claim never completed, or the file is settled.
//
// The witness is the pair of hard links in links/. While its link count is 2, the outbox has not been copied in a
// way that separates hard links, so the link counts of the queue links are valid.
//
// To seal a waiting file is to sync it and to record its SHA-256. That record is its seal; see [Outbox.SealLoop].
// [File.Verify] then detects corruption before the file is sent.
//
// A retained file has been delivered, and stays in its queue until it is processed; see [Queue.Retain]. A released
// file was retained, and waits to be sent again. A withheld file is in its queue's directory, but Dequeue does not
// return it yet.
//
// A move renames a file into another queue under a new id. Two facts of the old id survive it. The position is the id
// of the first claim, and orders the versions of one name. The origin is the id from which the file's age counts.
package outbox
