// Package delivery empties an outbox: it chooses the recipients of each file and sends the file.
//
// # The steps of a file
//
//  1. A producer renames the file into the outbox, and the claim loop finds it (claim.go).
//  2. The rules select clusters, and each cluster's mode selects collectors (router.go).
//  3. The file is renamed into the collector's queue, which is a directory. If there are several recipients, the file
//     goes to .relay/shared, and each queue gets a symbolic link to it. If any collector of a cluster may take the
//     file and none has room, it waits in the cluster's unassigned queue, <cluster>@ (unassigned.go).
//  4. The queue's loop loads the first files of the directory into its schedule, and starts the requests that the
//     schedule allows (loop.go, package schedule). Urgent files go first.
//  5. A request reads its files and sends them over the collector's link, with their digests and the queue's
//     watermarks (request.go, offers.go, reader.go, package link).
//  6. The collector publishes the file and responds with a receipt, or the attempt fails. That result decides what
//     becomes of the file (finish.go, triage.go).
//  7. A published file is removed from the queue (queuedir.go). The last queue to remove it deletes the data. Any
//     other file is retried, given to another collector (failover.go), or made a dead letter.
//
// Neither a collector failure nor a change to the table discards a queued file. A file leaves its queue only through
// step 7, or when an operator moves or drops it (change.go).
//
// # The steps of a job
//
// A job is a file that its sender keeps until a consumer has processed it, usually in a pool: a cluster of workers.
//
//  1. The file takes steps 1 to 6 above. In a pool, it stays unassigned until a worker has capacity (pool_room.go).
//  2. The receipt asks the sender to retain the file. The file is synced and stays in its queue, and the receipt is
//     stored (retained.go). The collector that issued the receipt is the job's holder (holder.go).
//  3. The queue polls the holder for the job's state (query.go). A worker reports it in a held request instead
//     (follow.go). If the job has failed there, the queue stores the details (job_progress.go). Package job has the states.
//  4. Meanwhile the pool follows the workers' loads (pool.go, worker.go), and takes a job back if another worker would
//     begin it sooner (recall.go). Package balance makes these decisions, and its design has the protocol.
//  5. When the job is processed, its file is removed as in step 7. A failed job stays until an operator retries or
//     removes it (failed.go, jobs.go). An operator may also cancel an unfinished job (withdraw.go).
//
// If the holder loses a job, the queue forgets the receipt and sends the file again. After a restart, the queue looks
// up its receipts with queries, which saves the uploads (receipt_recovery.go). A retained file whose content is no
// longer the delivered content becomes a dead letter (differing.go). An order to delete the holder's copy
// is repeated until the holder confirms it (followups.go). A newer version ends the failure of a job, and may make a
// waiting job needless (outdated.go). The results of one run go to one inbox (runs.go).
//
// # Types
//
// [Uploader] is the entry point, and its comment has the lock order. A queue (queue.go) serves one collector in one
// cluster. Queues and unassigned queues report a [QueueStatus] (status.go), whose reasons and remedies are in
// condition.go. Queues and requests share one environment (uploader.go), which needs no lock.
//
// The package knows neither the wire protocol nor where the table comes from. The layout on disk belongs to package
// outbox.
//
// # Special cases
//
//   - An ordered outbox has one request in flight per queue, and its files never fail over (ordered.go).
//   - A failing collector is tested with a probe, which carries no file, or with a trial request, which carries one.
//     After a broken connection, an upload that makes progress shows that the collector is healthy (request.go).
//   - The dead letters for a directory that an inbox cannot write to are retried without a command (unwritable.go).
//
// # Terms
//
// A fixed file must go to the collector of its queue, as in mode all or in an ordered outbox.
//
// A file is in doubt if its collector may have published it, but the queue has no receipt. A stand-in is another
// collector of the cluster that gets such a file while the file stays in its queue.
//
// A released file was retained until the queue forgot its receipt.
//
// A cache is a worker that the command work runs.
package delivery
