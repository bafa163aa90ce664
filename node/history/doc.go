// Package history records recent file events so that an operator can trace where a file went.
//
// A [Log] has one writer goroutine. [Log.Record] waits briefly for it, so that an event survives a kill
// of the process, and [Log.Add] does not wait. [Log.Find] returns the events of one file, and
// [Log.Deliveries] lists a period with its gaps. [Log.Outcomes] finds what became of the files that a
// sender has retained. [Log.Reconcile] compares the history with an inbox's ledger after a restart. The
// history does not track which files are currently waiting; the queues do. The package imports outbox only to
// decode ids, so that it can follow a file to a stand-in.
//
// Subpackage trace combines the events of a file with its current locations, and deadletter lists, retries and
// removes the files that have failed.
//
// The history is stored in the data directory:
//
//	history/00000007.log       segments, oldest first; the oldest are removed by size or age
//	history/00000008.log       the newest segment; append-only
//	history/first              empty; the node had no deliveries before segment 1
//	history/running-<boot id>  empty; exists until a clean stop has synced the history
//	history/running-dropped    empty; the last run stopped before it could record a gap
//
// A segment is a text file. Its first line is the version, {"history":1}. The line "since" has the time
// from which the history is complete if this segment is the oldest. The line "follows" has the size of
// the previous segment in bytes. Segments of old releases lack these lines. Every other line is one
// [Event] as JSON:
//
//	# since 2026-07-01T11:58:00.000000Z
//	# follows 3999744
//	{"at":"2026-07-01T12:00:00.000001Z","event":"delivered","name":"a.json","id":"…","size":12,…}
//
// Within a segment, no event is more than a minute older than an event before it. The first and the
// last event therefore show which period a segment covers.
//
// Readers ignore fields that they do not know, so a new field needs no new version.
//
// A retained file can have several "delivered" events, because its sender asks for the receipt again after
// a restart and sends the file again to a replaced inbox. Its outcome is a later event of the same [Entry].
// The recall of a job is "moved" at the sender, and "withdrawn" at the worker.
//
// A gap is a line of kind "missed" with the period in "at" and "until", followed by a line of kind
// "resumed". Unreadable lines, and segments that are missing or too short, are gaps too.
//
// # Terms
//
// A flag file is an empty file whose existence records a fact. The files "first" and "running-…" are flag files.
//
// A segment is sealed when nothing may be appended to it, for example because a failed write has left half a line.
// The next event then begins a new segment.
package history
