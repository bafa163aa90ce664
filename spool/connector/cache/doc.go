// Package cache connects the node and the runner of `bucket-relay work`, which share a process. The sender has the
// record of each job, and such a worker only holds a copy. [Jobs] has what the worker knows about its copies: the node
// enters what senders say, and the runner asks it before each attempt, which is a [Run].
//
// The package does no I/O, and its state ends with the process.
//
// # Terms
//
// A job has a lease while its sender cannot have given it to another worker. The upload and each query renew the lease.
// A job without a lease neither runs nor sends its results. It is asking: it waits for its sender's next request.
// A sender is gone if a job has been asking for 90 s. A job is exempt if no sender retains it, so it needs no lease.
//
// A job is abandoned when its sender has ordered the worker to delete it. An isolated job runs alone, and is announced:
// the sender learns that it runs before it begins.
package cache
