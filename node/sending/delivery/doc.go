// Package delivery empties an outbox: it chooses the recipients of each file and sends the file.
//
// A file passes through these steps:
//
//  1. A producer renames the file into the outbox, and the claim loop finds it (claim.go).
//  2. The rules select clusters, and each cluster's mode selects collectors (router.go).
//  3. The file is renamed into the collector's queue, which is a directory. If there are several
//     recipients, each queue gets a queue link instead.
//  4. The queue's loop loads the first files of the directory into its schedule, and starts the
//     requests that the schedule allows (loop.go, package schedule). Urgent files go first.
//  5. A request reads its files and sends them over the collector's link, with their digests and
//     the queue's watermarks (request.go, offers.go, reader.go, package link).
//  6. The result of each file decides what becomes of it (results.go, triage.go).
//  7. A published file is removed from the queue (queuedir.go). The last queue to release it
//     deletes the data. Any other file is retried, given to another collector (failover.go),
//     or made a dead letter.
//
// If the collector acknowledges processed files, the queue retains a published file and asks for its
// state. Step 7 follows when the file is processed. If the collector loses the file, the queue forgets
// the receipt and sends the file again (retained.go, query.go). A retained file is synced,
// and becomes a dead letter if it is no longer the delivered content (differing.go).
//
// In a cluster of workers, new files go to the worker with the fewest unfinished files for each slot (router.go).
// A balancer follows the workers' loads (balancer.go, worker.go), and moves retained files to a worker that would begin
// them sooner (move*.go). Package balance makes these decisions, and its design has the protocol. Package job has the
// states of a retained file. The queue follows them, and stores a failure (job_progress.go).
//
// Neither a collector failure nor a change to the table discards a queued file. A file leaves its
// queue only through step 7, or when an operator moves or drops it (change.go).
//
// After a broken connection, an upload that makes progress shows that its collector is healthy (request.go).
//
// The dead letters for a directory that an inbox cannot write to are retried without a command (unwritable.go).
//
// An ordered outbox has one request in flight per queue, and its files never fail over (ordered.go).
//
// [Uploader] is the entry point, and its comment has the lock order. A queue (queue.go) serves one
// collector in one cluster. An unassigned queue (unassigned.go) holds the unassigned files of a cluster.
// Both report a [QueueStatus] (status.go), whose reasons and remedies are in condition.go. Queues
// and requests share one environment (uploader.go), which needs no lock.
//
// The package knows neither the wire protocol nor where the table comes from. The layout on disk
// belongs to package outbox.
//
// # Terms
//
// A queue link is the symbolic link that stands for a shared file in a queue's directory. A shared file has several
// recipients, and its content is in .relay/shared.
//
// An unassigned file waits in the queue <cluster>@, and any collector of the cluster may take it. A pool is a cluster
// of workers.
//
// A fixed file must go to the collector of its queue, as in mode all or in an ordered outbox.
//
// A file is in doubt if its collector may have published it, but the queue has no receipt. A stand-in is another
// collector of the cluster that gets such a file while the file stays in its queue.
//
// A trial request tests whether a failing collector works again, and carries one file. A probe carries no file.
//
// An obstacle is an entry that an inbox cannot write to. Its trial tests it with one dead letter; see [outbox.Trial].
//
// A promise counts a file that the router has assigned to a queue, and that the running claim has not yet renamed.
//
// A retained file has a receipt, and stays in its queue until it is processed. Its holder is the collector that issued
// the receipt. A released file was retained until the queue forgot the receipt. A recall recovers forgotten receipts
// with a query instead of an upload.
//
// A follow-up is a request that a collector has yet to confirm. It deletes or restores the collector's copy of a file.
//
// A job is a retained file as an operator sees it (jobs.go). A discard is the request that deletes a job at its holder.
// A watch asks the holders what they are running (job_watch.go). A cache is a worker of the command work.
//
// A lead is a retained file whose state has just changed. The next query asks for its neighbors.
//
// A differing copy is a queued file whose content is no longer the content that a collector received under its id.
package delivery
