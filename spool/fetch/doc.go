// Package fetch copies the files of a remote directory into an outbox, each version once and whole. A version
// is a name with its size and modification time, or with its ETag. [Run] fetches until it is stopped, and [Once]
// runs one round. [DryRun], [SkipExisting] and [Retire] serve the other modes of `bucket-relay fetch`.
// [Fetchers] and [FindOrigins] read the state for a node.
//
// The package reaches the server only through a [remote.Source], and needs no node.
//
// # A round
//
//  1. List the source until the new files have settled (listing.go). selector.go and ready.go decide which files are
//     wanted and finished. shift.go and absence.go decide which records still apply.
//  2. Download the ready files in parallel (download.go), and publish them oldest first (transfer.go, publish.go).
//  3. Delete or move the remote files whose local file has left the outbox (remove.go).
//  4. After downloads over SFTP, list again to find out which files have outlived them (absence.go).
//
// A failure of one file is reported, and the next round tries again (failures.go). Any other failure ends the round.
//
// # On disk
//
//	<outbox>/.fetch/<hash of the source's URL>/
//	  lock                   locked by the process that fetches this source
//	  status                 its [Status] as JSON, padded with newlines; missing if it is retired
//	  login                  the last run's rejected login, in the same form; see login.go
//	  versions               the ledger: the latest known version of each remote name
//	  writing                exists while the ledger may have lines that are not durable
//	  seen                   since when each new version is unchanged, if the settle time is long; see sightings.go
//	  origins, origins.old   the latest published files, for `trace`
//	  <hash of a version>.<n>   a staged file, of which n bytes are durable
//
// A hash is the first half of a SHA-256 in hexadecimal. Each line of versions, seen and origins starts with the CRC-32C
// of its remainder. Texts are quoted as in Go, and times are Unix times.
//
//	versions   <crc> bucket-relay fetch 1 "<source>"
//	           <crc> <state> <missed> <size> <modified> "<name>" "<etag>" "<name in the outbox, if it differs>" [2 <confirmed> <absent> <shift>]
//	seen       <crc> 1 <first listed> <hash of a version>
//	origins    <crc> 1 <published, in µs> <size> "<source>" "<name>" "<name in the outbox>"
//
// A line of the ledger replaces the earlier lines of its name. The state is published, skipped, removed or forgotten.
// missed is true if the last complete listing lacked the name. The fields of version 2 are omitted if they are all 0, and
// earlier releases ignore them. They are the times at which the version was first listed after its download and at which its
// name was found to be absent, and the seconds by which its time has shifted.
//
// # Publishing a batch
//
//	F1 write and sync each staged file     F4 rename each file into the outbox, oldest first
//	F2 sync their directory                F5 sync the outbox, and then the source's directory
//	F3 append their records, sync
//
// F3 is the point of no return. Recovery makes the ledger durable, and performs F4 and F5 for each staged file that
// has a record. A staged file without a record is resumed or removed. A record without a staged file was published.
package fetch
