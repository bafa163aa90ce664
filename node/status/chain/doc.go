// Package chain sums up the jobs of a whole network by stage, for `jobs --all` and the web page.
//
// A stage is a cluster with workers, and a chain is a set of stages that are connected by their results. [Network.Stages]
// computes the list from what the nodes have reported. The package does no I/O; package query asks the nodes.
//
// # Where a job counts
//
// A sender keeps a job until the whole chain has finished it, so the senders' counts overlap. A job therefore waits only
// where it is: at a sender that has not delivered it, or at a worker that has not begun it. A failed job has its record at its
// first sender, and counts for the stage at which it has failed.
//
// # The slowest stage
//
// A full stage holds up all earlier stages, and the backlog stays at the first sender. The stage with most waiting jobs is
// thus always the first. The slowest stage is the last stage with a backlog.
package chain
