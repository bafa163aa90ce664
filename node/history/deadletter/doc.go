// Package deadletter lists, retries and removes the dead letters of all outboxes and inboxes of a
// node.
//
// A dead letter of an outbox is a file that could not be delivered. A dead letter of an inbox is a
// file that `bucket-relay each` could not process. Each outbox and inbox provides a [Store], and
// [Letters] combines the stores into one paginated list, and serves the admin API's routes for it.
//
// A second Letters serves the retained files that have failed at their consumers; see [Config.AtWorkers].
//
// Packages spool/outbox and spool/connector/each keep the files on disk.
package deadletter
