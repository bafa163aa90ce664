// Package activity keeps a node's traffic of the last hour in memory, for the chart and the rates
// on the web page.
//
// A [Recorder] reads the counters of the node's own outboxes and inboxes from each snapshot. It
// sends no requests and writes nothing to disk. It holds 120 intervals of 30 seconds, and one minute
// of counts for each route that carried files.
//
// The package does not replace metrics: its data ends with the process.
package activity
