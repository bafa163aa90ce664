// Package balance decides which worker of a cluster gets a new file, and which files move between workers.
//
// A [Gauge] turns the loads that a worker states into a [Worker], and a [Turn] detects that its files are being overtaken.
// [Shares] places new files, and [Offers] finds the files that should move to a worker. The package has no locks, clocks
// or I/O. DESIGN.md explains the rules and the protocol of a move.
//
// # Terms
//
// A file moves from its donor to its taker. A slot runs one attempt at a time.
//
// The pace of a worker is the time between two files that it finishes while it
// has work. The horizon is how far ahead the sender must supply a worker, because it learns of the worker's progress late.
package balance
