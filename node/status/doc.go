// Package status computes the status of this node, for the admin API, the metrics, the web page, the
// log, the webhooks and a site's report.
//
// A [Reporter] gathers the issues (see package health) of the outboxes, the inboxes, the network and
// the node's own [State]. They form the one list of problems (list.go) from which every status and
// alarm follows, so the outputs cannot contradict each other. No method of a Reporter waits for a disk.
//
// A [Sampler] publishes the Reporter's result as a [Snapshot] every five seconds, and follows each
// [Problem] over time. The readers of snapshots have no timers of their own:
//
//   - A [Log] reports each lasting problem once, then hourly, and once more when it ends.
//   - A [Recorder] keeps the traffic of the last hour in memory, for the chart and the rates on the web
//     page. It holds 120 intervals of 30 seconds, and one minute of counts for each route that carried files.
//   - Package notify posts problems to webhooks, and package site reports to a member.
//
// The outboxes and inboxes fill their own branches of the [httpapi.Report], and tree.go joins them.
//
// Subpackage expect reports files that did not arrive, and backupcheck reports changes that no backup has.
// Subpackage notify calls the webhooks, and query collects the status of other nodes.
package status
