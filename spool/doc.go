// Package spool defines the values that the outbox, the inbox and the wire protocol share:
// file names ([CheckName]), ids ([ID]), watermarks ([Mark]), the [Arrival], [Staging] and
// [Receipt] of a file, and the errors that determine what a sender does next. It does no I/O.
//
// Outboxes and inboxes are ordinary directories. The relay keeps its own data in their
// subdirectory .relay. The main subpackages are:
//
//	spool/outbox  the directory in which a service puts files to send
//	spool/inbox   the directory in which a service finds received files
//	spool/disk    file system access for both
//	spool/bucket  writes entries into an outbox, one file per time slice
//
// An id consists of the UUID of the outbox, the random 64-bit epoch of one run, and a sequence
// number (seq) that increases within the epoch. Its text form is
// <uuid>.<epoch, 16 hex digits>.<seq, hex>.
package spool
