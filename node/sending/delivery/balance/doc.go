// Package balance decides which worker of a pool gets the next jobs, and which jobs return to their sender.
//
// A [Gauge] follows the loads of one worker, and describes it as a [Worker]. [Assign] chooses the worker for unassigned
// jobs, and [Demand.RecallFrom] says which jobs a worker gives back. The package has no locks, clocks or I/O. Package
// delivery carries out its decisions, and DESIGN.md has the reasons.
package balance
