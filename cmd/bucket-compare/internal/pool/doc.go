// Package pool measures a pool of workers against a work queue of NATS JetStream, while a worker fails, lags or joins.
// It also measures a chain of three such pools.
//
// A trial is one run of one scenario with one tool. It has three machines, which are loopback addresses with their own
// directories and processes. The first machine submits the jobs and collects the results, and the other two run the jobs.
package pool
