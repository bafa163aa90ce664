// Package history records recent file events so that an operator can trace where a file went.
//
// A [Log] accepts events without blocking and writes them in batches. Events that it cannot store
// are counted as missed. [Log.Find] returns the events of one file, and [Log.Deliveries] lists a
// period. The history does not track which files are currently waiting; the queues do.
//
// The history is stored in the data directory:
//
//	history/00000007.log    segments, oldest first; the oldest are removed by size or age
//	history/00000008.log    the newest segment; append-only
//
// A segment is a text file. Its first line is the version, {"history":1}. The second line has the
// time from which the history is complete if this segment is the oldest; version 0.3.0 omits and skips
// it. Every other line is one [Event] as JSON:
//
//	# since 2026-07-01T11:58:00.000000Z
//	{"at":"2026-07-01T12:00:00.000001Z","event":"delivered","name":"a.json","id":"…","size":12,…}
//
// Unreadable lines, such as a power cut can leave, are skipped. Segments are not synced, so a power
// cut may lose the last few seconds of history.
package history
