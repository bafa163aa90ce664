// Package inbox publishes files in a directory where a service finds them: each once,
// never in part, and so that a receipt is good through kill -9 and power cuts. An [Inbox]
// takes a file as a [spool.Staging] and answers with a [spool.Receipt].
//
// A file's way in: arrival.go decides whether it is new, stage.go takes its bytes, publish.go
// carries it into the inbox with others, or spare.go alone, under the name that names.go chooses. What a crash
// left is the matter of recover.go, and health.go reports failures. The package knows no network
// and no cluster.
//
// # On disk
//
//	<inbox>/
//	  <name>                       published: whole, durable, the reader's
//	  <directory>/<name>           likewise, with Subdirectories
//	  .relay/
//	    lock                       flock of the process that has the inbox
//	    ledger-id                  "bucket-relay ledger 1 <uuid>\n"
//	    ledger.db                  what was published (bbolt)
//	    stage/
//	      <id>                     bytes of an item of ours
//	      foreign.<sha-256 of key> bytes under somebody else's key
//	      plain.<random>           bytes without a key
//	      plain.00…01              the spare: empty, or the bytes of a file that came alone
//	      probe                    a test file, there for a moment
//	      probe.new                the row of the file in the spare, written ahead
//	    dead/
//	      <random>.<name>          what lay in stage/ and is not ours, or an old ledger
//	      <random>.<name>.reason.json  why it was set aside
//
// An item is published in these steps; S4 to S7 are shared by all that wait, and
// S3 and S4 are one sync of the whole file system for many that came together:
//
//	S1 create stage/<id>           S5 commit a PREPARED row
//	S2 write, check the digest     S6 rename stage/<id> to <inbox>/<name>
//	S3 sync the file               S7 sync <inbox>
//	S4 sync stage/                 S8 answer
//	                               S9 DELIVERED, with a later group's commit
//
// For a small file that comes alone to an idle inbox S1 and S4 were taken beforehand. S5 writes
// the row ahead while S3 runs, and the commit follows S7; see spare.go.
//
// A recovery needs only ledger.db and stage/. PREPARED with its file in stage/:
// S6 and S7 again. PREPARED without: published, since nothing but S6 removes a
// prepared file. The inbox is not looked at: its reader may have been quick.
//
// # Format of ledger.db
//
// Numbers are big-endian. A key k is 33 bytes: 'i' and spool (16), epoch (8),
// seq (8); or 'f' and the SHA-256 of a foreign key, preceded by its scope and a
// zero byte if it has a scope; or 'p', 16 random bytes and 16 zeros.
// Checksums are CRC-32C over k (or the mark's key) and the value
// before the checksum.
//
//	meta       version → 01
//	           id      → uuid (16), that of ledger-id
//	           times   → seconds since 1970: last file (8), reader kept up (8) or 0
//	prepared   k       → row        S5 was, S9 was not
//	delivered  k       → row        until settled, or expired
//	expiry     t (8) k → nothing    t: seconds since 1970; only for 'f'
//	marks      spool (16) epoch (8) → 01 | seq (8) | checksum (4)
//
//	row  01 | size (8) | sha-256 (32) | expires, seconds since 1970 or 0 (8)
//	     | length (2) name | length (2) published as; empty: as the name
//	     | length (2) key as it came; empty for 'i'
//	     | 01, only for 'f', and absent if written before keys had scopes | checksum (4)
//
// A mark stands for every row of its epoch up to seq: the sender has said that
// they are over, the rows are dropped, and a late duplicate is answered from
// the one number. Seq ffffffffffffffff closes an epoch for good.
//
// # Format of a row that was written ahead
//
// It has 4,096 bytes. It counts as a PREPARED row while the transaction that it names is the
// last one of the ledger that it names, and there is no spare. The checksum is over all before it.
// Version 01 is the same; its file had the name of its key.
//
//	02 | uuid of the ledger (16) | bbolt's transaction id (8) | k (33)
//	| length (2) row | zeros | checksum (4)
package inbox
