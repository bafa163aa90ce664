// Package delivery empties an outbox: it chooses the recipients of each file and sends the file.
//
// A file passes through these steps:
//
//  1. A producer renames the file into the outbox, and pickLoop finds it.
//  2. The rules select clusters, and each cluster's mode selects collectors.
//  3. The file is renamed into the collector's queue, which is a directory. If there are several
//     recipients, each queue gets a marker instead.
//  4. The queue's loop loads the first files of the directory into memory and starts requests.
//  5. A request reads its files and sends them with their digests and the queue's watermarks.
//  6. The response reports for each file whether it was published.
//  7. A published file is removed from the queue. The last queue to release it deletes the data.
//     Any other file is retried, moved to another collector, or made a dead letter.
//
// Neither a collector failure nor a change to the table discards a queued file. A file leaves its
// queue only through step 7, or when an operator moves or drops it.
//
// [Uploader] is the entry point. A queue (queue.go) serves one collector in one cluster, and
// collector.go tracks that collector's health. A pool (pool.go) holds the files that any collector
// of a cluster may take. The package does not know where the table comes from. The layout on disk
// belongs to package outbox.
package delivery
