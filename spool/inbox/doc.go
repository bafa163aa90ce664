// Package inbox publishes received files in a directory that a service reads. Each file is
// published once and never partially, and its receipt stays valid through kill -9 and power
// cuts. An [Inbox] receives a file as a [spool.Staging] and returns a [spool.Receipt].
//
// The package does not depend on the network or on clusters. DESIGN.md explains why the steps
// are in their order.
//
// # Files
//
// The methods of Inbox are in these files:
//
//	inbox.go       opens and closes the inbox
//	arrival.go     decides whether an upload is new, and starts or resumes it
//	base.go        opens a published file as the base of a patch
//	takeover.go    compares copied files with the files that another program has left
//	verify.go      extends that comparison to the files that the sender has delivered
//	processed.go   reports whether files are processed, and forgets lost files
//	recall.go      deletes the unread files that their sender has recalled or cancelled
//	unread.go      counts the unread files on demand
//	status.go      reports counters, errors and warnings
//	recover.go     recovers after a crash or a disk error
//	continuity.go  forgets the absent files of an inbox that was away, copied or restored
//	follow.go      continues in another directory
//
// They use these types:
//
//	layout         layout.go               checks names and maps them to paths
//	owners         owners.go               binds outbox ids to senders
//	tallies        tallies.go              counts the files of each copied directory
//	staging        stage.go                stores the content of one upload
//	partStore      partial.go              keeps and removes interrupted uploads
//	tagStore       tag.go, version.go      composes and reads tags, and orders versions by them
//	syncer         sync.go                 makes stage files durable
//	publisher      publish.go, failure.go  publishes groups, and reopens the inbox after a disk error
//	renamer        renamer.go              resolves name conflicts and renames a group into the inbox
//	               update.go               decides what a copied file may overwrite, and sets other files aside
//	obstacleSet    obstacle*.go            classifies the errors of a path, and finds the entry that causes them
//	numbering      numbered.go             gives files their numbers
//	ledger         ledger*.go, row.go      records the published items
//	index          index.go                holds the state of items in memory
//	dirs           dirs.go                 holds the directories open
//	health         status.go               remembers the causes of failures
//	runStore       runs*.go                publishes the results of a run together, and keeps their records
//	nameClaims     runs_names.go           decides which files a run may replace; runs_place.go numbers its names
//	singles        singles.go              drops the repeats among the results that are published one by one
//	reservedNames  reserved.go             keeps the names of recalled files unused
//	replacements   replacements.go         repeats a new version that a consumer may have removed unread
//	unreadScanner  unread.go               counts the unread files
//
// # Terms
//
// Package spool defines item, epoch, seq, settled, watermark, tag, tally and flag file.
//
// The consumer is the program that takes files from the inbox. The ledger is the database that
// records published items, with one row for each. A row is PREPARED from just before its file is
// renamed into the inbox, and becomes DELIVERED after that. A sweep deletes the rows that a
// watermark covers.
//
// A stage file is a file in stage/, which holds the content of an upload until it is published. A
// part is the stage file of an interrupted upload, kept so that the sender can resume. The probe is
// a short-lived file with which the inbox tests its disk.
//
// An item key identifies an upload. It is the id that an outbox gave the item, or "foreign" if the
// sender chose another idempotency key, or "plain" if the sender supplied none.
//
// The owner of an outbox id is the sender that first used it. An alias is the id that the inbox
// records instead when another sender uses that outbox id.
//
// An obstacle is a file or directory below the inbox's top that keeps some items from being published.
//
// A group is a set of items that are published together and share one ledger transaction. A chain is
// a run of items in a group that must be published in order. An item is in doubt if a disk error has
// left it unknown whether the item is published. The reserve is the free disk space that uploads may
// not use; see [Config.ReserveBytes].
//
// With [Config.AcknowledgeProcessed], a sender retains each file after its receipt and asks for its state.
// The tag of such a file has its [spool.TrackingID], which is derived from the item key. An inbox is
// continuous while its directory and its ledger are not copies, and the collector has used no other inbox.
//
// # On disk
//
//	<inbox>/
//	  <name>                       published: complete, durable, owned by the consumer
//	  <directory>/<name>           the same, with Subdirectories
//	  <sender>/<name>              the same, with BySender; <name> may have directories too
//	  .relay/
//	    lock                       flock held by the process that has the inbox open
//	    ledger-id                  "bucket-relay ledger 1 <uuid>\n"
//	    numbered                   flag file; exists if Config.Numbered is set
//	    by-sender                  flag file; exists if Config.BySender is set
//	    tree                       flag file; exists if Config.Tree is set
//	    acknowledge-processed      flag file; exists if Config.AcknowledgeProcessed is set
//	    in-network                 flag file; belongs to package node
//	    node-name                  the node that last opened the inbox; belongs to package node
//	    previous-ledger.<hex>      the ledger of another node; see RenewLedger
//	    ledger.db                  the record of published items (bbolt)
//	    stage/
//	      <id>                     content of an item from an outbox
//	      foreign.<sha-256 of key> content of an upload with another idempotency key
//	      plain.<random>           content of an upload without an idempotency key
//	      held.<run>.<hash>        a result that waits for the rest of its run; <hash> is of its path
//	      probe                    a short-lived test file
//	      probe.new                left by versions 0.3.0 to 0.7.0; see recover.go
//	    .new.stage/                second links to the stage files, while dirs.go replaces stage/
//	    replaced/                  second links to the updates that have just replaced a file; see replacements.go
//	    reserved/                  the names that the inbox gives to no new file; see reserved.go
//	    dead/
//	      <random>.<name>          an unexpected file from stage/, or an old ledger
//	      <random>.<name>.reason.json  why it was moved here
//
// An item is published in the following steps. Comments refer to them as S1 to S9. The items of a
// group share S4 to S7. For a large batch, S3 and S4 are one sync of the whole file system.
//
//	S1 create stage/<id>           S5 commit a PREPARED row
//	S2 write, check the digest     S6 rename stage/<id> to <inbox>/<name>
//	S3 sync the file               S7 sync <inbox>
//	S4 sync stage/                 S8 return the receipt
//	                               S9 mark the row DELIVERED, in a later commit
//
// An item whose name ends with a slash is a directory. Its S6 creates and syncs the directory, and then
// removes the empty stage file.
//
// Recovery needs only ledger.db and stage/. If a PREPARED item has a stage file, recovery repeats
// S6 and S7. Otherwise the item was published, because only S6 removes a prepared file. Recovery
// does not look for the file in the inbox, because the consumer may already have removed it.
//
// A result of a run takes these steps instead of S4 to S9, and gets no row. Only the last result takes R2 to R5. For the
// exceptions, see singles.go.
//
//	R1 rename it to held.*, sync stage/, commit its record
//	R2 check that the run is complete, and choose names that are free or its own
//	R3 like R1, and commit that the run is being published and is the input's newest version
//	R4 rename the run's results into the inbox, sync, commit their records
//	R5 remove the results that the run lacks, sync, commit that the job is published
//
// # Format of ledger.db
//
// Numbers are big-endian. An item key k has 33 bytes, in one of three forms:
//
//   - 'i', spool (16), epoch (8), seq (8).
//   - 'f' and the SHA-256 of a foreign key. If it has a scope, the scope and a zero byte precede
//     it in the hash input.
//   - 'p', 16 random bytes and 16 zeros.
//
// Checksums are CRC-32C over the bucket key and the part of the value before the checksum.
// Times are seconds since 1970.
//
//	meta       version → 01
//	           id      → uuid (16), the same as in ledger-id
//	           times   → last file published (8), consumer last kept up (8) or 0
//	           number  → the highest number given to a file (8); absent if none was
//	           last    → k row: the last row that became DELIVERED, with its provenance
//	           location  → 01 | identity of the inbox directory | identity of ledger.db
//	           adopted → 01: the results of [Config.FormerResults] have their records
//	           processed → 01 | k …: the items that were processed at the last Close
//	prepared   k       → row        after S5, before S9
//	delivered  k       → row        until settled or expired
//	expiry     t (8) k → nothing    t: expiry time; only for 'f'
//	marks      spool (16) epoch (8) → 01 | seq (8) | checksum (4)
//	owners     spool (16) → 01 | name | 00 | node id | checksum (4); absent until the first binding
//	tallies    spool (16) → 01 | rollbacks (8) | files (8) | checksum (4); only with Tree or ConflictReplace
//	tags       path, inode number (8) → tag; only in an inbox that replaces files and lacks extended attributes
//
//	row  01 | size (8) | sha-256 (32) | expiry time or 0 (8)
//	     | length (2) name | length (2) published name; empty if the same
//	     | length (2) idempotency key as received; empty for 'i'
//	     | 01, only for 'f'; absent in rows of version 0.3.0 or earlier
//	     | 02, only for an 'i' that must be published in order
//	     | provenance; absent in rows of version 0.4.0 or earlier; a DELIVERED row has only its time,
//	       and none up to version 0.12.0
//	     | 04 and length (2) the winner, only for a superseded item; absent in rows of version 0.8.0 or earlier
//	     | 05 and length (2) a numbered name, only for an update that has met another file
//	     | checksum (4)
//
//	provenance  03 | time in microseconds (8) | 01 if a possible duplicate, else 00
//	     | the sender's proof (1) | length (2) its token | length (2) its name
//	     | length (2) its node | length (2) hops
//
//	identity  inode number or 0 (8) | generation or 0 (8) | birth time in nanoseconds or 0 (8)
//
// The values of the next buckets are 01 | JSON | checksum (4); runs_ledger.go has their types. An input is the text of
// [spool.Run.Owner], a job is an input and a [spool.Branch], and a run is a job and [spool.Run.ID].
//
//	runs     run       → runRecord      until R5
//	held     run path  → heldRecord     until R4
//	inputs   input     → inputRecord
//	outputs  job       → version        the job is published
//	         job path  → version        lists a result
//	results  path      → resultRecord
//	lanes    input lane variant → laneRecord
//	singles  hash      → singleRecord   for a week
//
// If differing runs of a job all count, each has a branch of its own in outputs; see runPlan.Variant.
//
// Only an inbox with [Config.AcknowledgeProcessed] writes location and processed.
//
// A watermark (bucket marks) replaces all rows of its epoch up to seq. The sender has reported
// those items as settled, so their rows are dropped and the watermark identifies late duplicates.
// Seq ffffffffffffffff closes an epoch permanently.
package inbox
