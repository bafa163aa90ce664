// Package report turns the state of a node's parts into its status, for the admin API, the web page,
// the metrics and the log.
//
// A [Reporter] gathers the issues (see package health) of the outboxes, the inboxes, the network and
// the node's own [State]. One list of issues determines every status, so the outputs cannot
// contradict each other. No method of a Reporter waits for a disk.
//
// wire.go is the only file that builds the admin API's JSON objects for spools and queues, whose
// fields must stay compatible.
package report
