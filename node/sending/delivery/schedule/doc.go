// Package schedule decides what a queue sends next to its collector.
//
// A [Schedule] is a state machine with no lock, clock, goroutine or I/O. Its owner passes in the
// time and the source of randomness, serializes all calls, and performs the requests. The same
// calls therefore always lead to the same decisions, and tests simulate hours in milliseconds.
// The model is package tracker of etcd-io/raft.
//
// A file is in exactly one of these places:
//
//	          Add, Requeue               Next
//	owner ───────────────────▶ lane ─────────────▶ Request (owner)
//	  │                         ▲
//	  │  Delay                  │ Advance
//	  └──────────▶ delayed ─────┘
//
// [Schedule.Remove] returns files from the lanes and the delayed list to the owner. After
// [Schedule.Finish] the owner decides what becomes of each file of the request.
//
// The parts of a Schedule are:
//
//   - Two lanes for each of two priorities (lane.go). Small files travel in batches, and
//     each large file has its own request.
//   - The budget (budget.go), which limits the bytes in flight to about two seconds of the link.
//   - The dispatch rules (dispatch.go), which choose the lane and the size of the next request.
//   - The concurrency (concurrency.go), which is the number of requests that may be in flight.
//   - The pace (capacity.go), which says how many more files the queue should be given.
//   - The breaker (breaker.go), which holds requests back while the collector fails. See [Health].
//
// The package knows nothing about protocols, the table of collectors or the causes of failures. Its
// delays come from package retry.
package schedule
