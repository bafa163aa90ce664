// Package trace reports what happened to a file on one node, and where the file is now.
//
// A [Tracer] reads past events from the history. It then passes a [Search] to each [Locator], which
// adds the file's current locations in outboxes, queues, inboxes and dead letters. Current locations
// never come from the history, so a trace cannot contradict the queues and works without a history.
//
// Package query merges the traces of several nodes.
package trace
