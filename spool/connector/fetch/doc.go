// Package fetch copies the files of a remote directory into an outbox, each version once and whole. A version
// is a name with its size and modification time, or with its ETag. [Run] fetches until it is stopped, and [Once]
// runs one round. [DryRun], [SkipExisting] and [Retire] serve the other modes of `bucket-relay fetch`.
// [Fetchers] and [FindOrigins] read the state for a node, and [DeadLetters] serves its dead-letter commands.
//
// A mailbox server hands out each file once. So once a remote file has been opened, the staged file may be the only copy.
//
// The package reaches the server only through a [remote.Source], and needs no node.
//
// # Terms
//
// The fetcher is the process that fetches one source, which is a remote directory, into one outbox. It downloads each
// file as a staged file, in a hidden directory of the outbox. A manifest says which versions the staged files hold.
//
// The ledger has a record for the latest known version of each remote name. A listed version without a record is a
// candidate, and a wait reason says why a listed file is not fetched yet. A staged file that has a record is due: it
// must be published, also after a crash. A shift is a change of many remote times by whole hours, because the server
// has changed its time zone.
//
// # A round
//
//  1. List the source until the new files have settled (listing.go). ready.go decides which files are wanted and
//     finished. absence.go decides which records still apply.
//  2. Compare the staged files of earlier rounds with the listing (stage.go).
//  3. Download the ready files in parallel (transfer.go, download.go), and publish them oldest first (publish.go).
//  4. Delete or move the remote files whose local file has left the outbox (remove.go), unless their upload may
//     have stalled (stalled.go).
//  5. After downloads over SFTP, list again to find out which files have outlived them (absence.go).
//
// A failure of one file is reported, and the next round tries again (failures.go). Any other failure ends the round.
//
// # On disk
//
//	<outbox>/.fetch/<hash of the source's URL>/
//	  lock                   locked by the process that fetches this source
//	  status                 its [Status] as JSON, padded with newlines; missing if it is retired
//	  activity               the last progress of the running process; see [connector.Activity]
//	  login                  the last run's rejected login, in the same form; see failures.go
//	  versions               the ledger: the latest known version of each remote name
//	  writing                a flag file that exists while the ledger may have lines that are not durable
//	  seen                   since when each new version is unchanged, if the settle time is long; see ready.go
//	  origins, origins.old   the latest published files, for `trace`
//	  manifest.<number>      the versions of up to 64 staged files; it is removed after the last of them
//	  <hash of a version>.<n>              a staged file, of which n bytes are durable
//	  <hash of a version>.whole            a staged file that is complete, verified and durable
//	  <hash of a version>.new              a repeated download, until its first byte replaces the staged file
//	  <hash of a version>.<cause>.<time>   a dead letter, with its time in µs; dead.go has the causes
//
// A hash is the first half of a SHA-256 in hexadecimal. Each line of the following files starts with the CRC-32C
// of its remainder. Texts are quoted as in Go, and times are Unix times.
//
//	versions   <crc> bucket-relay fetch 1 "<source>"
//
// <crc> <state> <missed> <size> <modified> "<name>" "<etag>" "<name in the outbox, if it differs>" [2 <confirmed>
// <absent> <shift>]
//
//	seen       <crc> 1 <first listed> <hash of a version>
//	manifest   <crc> bucket-relay manifest 1 "<source>"
//	           <crc> <size> <modified> "<name>" "<etag>"
//	origins    <crc> 1 <published, in µs> <size> "<source>" "<name>" "<name in the outbox>"
//
// A line of the ledger replaces the earlier lines of its name. The state is published, skipped, removed or forgotten.
// The ending "2 0 0 0" marks an SFTP download that no listing has shown since.
// missed is true if the last complete listing lacked the name. The fields of version 2 are omitted if they are all 0.
// They are the times at which the version was first listed after its download and at which its
// name was found to be absent, and the seconds by which its time has shifted.
//
// # Publishing a batch
//
//	F0 write and sync a manifest, create the empty staged files, sync their directory
//	F1 open the remote file; write and sync its staged file, and rename it to .whole
//	F2 sync their directory
//	F3 append their records, sync
//	F4 rename each file into the outbox, oldest first
//	F5 sync the outbox, and then the source's directory
//
// F3 is the point of no return. Recovery makes the ledger durable, and performs F4 and F5 for each staged file that
// has a record. A record without a staged file was published. The next listing decides about a staged file without a record:
//
//	it is whole                                  publish it in its turn, whether or not it is listed
//	its version is listed                        resume it, or download it again
//	its name is gone                             dead letter
//	its name has another version                 dead letter, unless the directory is known to be no mailbox
//	no manifest has it, as after release 0.5.0   dead letter, unless its version is listed
//
// An empty file becomes a dead letter only if it shows that a mailbox may have consumed a file.
package fetch
