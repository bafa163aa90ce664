// Package command starts, quotes and kills the commands of `bucket-relay each`.
//
// A [Line] is the operator's command line. Its placeholders stand for paths that contain the name of a file. Such a name
// comes from the network, so [Line.Validate] rejects a line that would run it as code.
//
// [Processes.Run] runs a line for one [Attempt], and returns its [Exit]. A [Group] identifies all processes of that
// attempt, also after a restart, so that none of them overlaps with the next attempt. A [Log] keeps a bounded part of
// their output.
//
// The package knows neither inboxes nor the journal, and does not decide what an exit code means for a file.
package command
