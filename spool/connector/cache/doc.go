// Package cache connects the node and the runner of `bucket-relay work`, which share a process. The sender has the
// record of each job, and such a worker only holds a copy. [Jobs] has what the worker knows about its copies.
//
// The package does no I/O, and its state ends with the process.
package cache
