// Package disk is the spool's interface to the file system. A [Dir] is an open directory, and a
// [File] is an open file in it. The spool accesses files through these interfaces so that tests
// can inject faults (see package disktest). The package also provides small durable files
// ([ReplaceFile]), locks ([LockFile]) and crash points for tests ([Crash]). [Own] keeps a node's own files out of
// its outboxes and inboxes.
//
// Callers must assume this model of a power cut. A new file, a rename, a link or a removal is
// durable only after a sync of its directory. Content is durable only after a sync of its file.
// After a failed sync the content is lost, even if a second sync succeeds.
//
// On Windows, [FromNTFS] hides what it can of the differences, and [HasWindowsRules] reveals the rest.
//
// The subpackages are:
//
//	mount     finds mount points, and detects that a path leads to another disk
//	perm      reads, tests and changes owners and permissions
//	safepath  opens paths that other users can change
//	userdb    finds users and groups
//	disktest  simulates errors, kills and power cuts for tests
//
// The package does not depend on the names, ids or layout of a spool.
//
// # Terms
//
// A node's own files are its configuration, secrets and state, which no outbox may send and no inbox may replace.
//
// A crash point is a named place between two durable steps, at which a test can kill the process.
//
// A name record is a hidden file that holds the full name of an entry whose name is too long for the file
// system; see [WithLongNames].
package disk
