// Package spool defines the values that the outbox, the inbox and the wire protocol share:
// file names ([CheckName]), ids ([ID]), watermarks ([Watermark]), the [Arrival], [Staging] and
// [Receipt] of a file, and the errors that determine what a sender does next. It does no I/O.
//
// Outboxes and inboxes are ordinary directories. The relay keeps its own data in their
// subdirectory .relay. The subpackages are:
//
//	spool/outbox    the directory in which a service puts files to send
//	spool/inbox     the directory in which a service finds received files
//	spool/disk      file system access for both
//	spool/copydir   sends the files of a directory that it only reads
//	spool/bucket    writes entries into an outbox, one file per time slice
//	spool/connector   the commands each and fetch, which run beside the node
//	spool/message   reasons and remedies as data
//	spool/retry     the delays of every retry loop
//	spool/longlock  a lock whose holder may wait for a timeout or the network
//
// # Terms
//
// An item is a file together with its id and metadata. The id consists of the UUID of the outbox,
// an epoch and a sequence number (seq). The epoch is a random 64-bit number that is chosen each
// time the outbox is opened, and seq increases within the epoch. The text form of an id is
// <uuid>.<epoch, 16 hex digits>.<seq, hex>.
//
// An item is settled when its sender has finished with it and will never send it again. A
// watermark is a sender's statement that all items of an epoch up to some seq are settled.
//
// The tag of a published file is an extended attribute that says where the file came from; see
// [SenderTag]. Its hops are the nodes that the file has passed through.
//
// A tally is the count of the files that an inbox has received from one outbox. Both ends store it, so
// the sender notices an inbox that was restored from a snapshot.
//
// A flag file is a small or empty file whose existence records a fact, such as a setting of an inbox.
//
// # Stability
//
// Only spool/bucket is a stable Go API. This package and its other subpackages may change in any release,
// except for the types that the client in package httpapi exposes.
package spool
